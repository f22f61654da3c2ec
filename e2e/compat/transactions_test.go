//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// transacted is what a client's feature "transact" was asked for: pairs of transactions, of
// which it commits the first and aborts the second. Each has two records.
type transacted struct {
	topic string // of two partitions; also the transactional id
	pairs int
}

func (x transacted) args(bootstrap []string) []string {
	return []string{"bootstrap=" + strings.Join(bootstrap, ","), "topic=" + x.topic, "id=" + x.topic, "prefix=r", "count=" + strconv.Itoa(2*x.pairs)}
}

// published counts the records of aborted transactions that read_committed shows.
func (x transacted) published(l committedLog) (n int) {
	for _, r := range l.records {
		if i, err := strconv.Atoi(strings.TrimPrefix(r.id, "r-")); err == nil && i%4 >= 2 {
			n++
		}
	}
	return n
}

// check wants the committed records, each once, and the others stored as aborted.
func (x transacted) check(l committedLog) error {
	if n := x.published(l); n > 0 {
		return fmt.Errorf("read_committed shows %d aborted records", n)
	}
	seen := map[string]int{}
	for _, r := range l.records {
		seen[r.id]++
	}
	for i := range 4 * x.pairs {
		if id := "r-" + strconv.Itoa(i); i%4 < 2 && seen[id] != 1 {
			return fmt.Errorf("read_committed shows the committed record %s %d times", id, seen[id])
		}
	}
	if len(l.records) != 2*x.pairs || l.aborted != 2*x.pairs {
		return fmt.Errorf("%d committed and %d aborted records are stored, want %d of each", len(l.records), l.aborted, 2*x.pairs)
	}
	return nil
}

// transact has the client write in transactions, and looks at all three brokers.
func (r *compatRun) transact(ctx context.Context, what string, more ...string) (x transacted, l committedLog, err error) {
	x.pairs = 3
	if x.topic, err = r.withTopic(ctx, what, 2); err != nil {
		return x, l, err
	}
	if _, err = r.s.do(ctx, featureTime, "transact", append(x.args(r.c.Bootstrap()), more...)...); err != nil {
		return x, l, err
	}
	if l, err = settledLog(ctx, r.c, x.topic, 2); err != nil {
		return x, l, err
	}
	return x, l, x.check(l)
}

func transactionsFeature(ctx context.Context, r *compatRun) error {
	x, l, err := r.transact(ctx, "transactions")
	if err != nil {
		return err
	}
	events, err := r.s.do(ctx, featureTime, "consume", r.bootstrap(), "topic="+x.topic, "count="+strconv.Itoa(len(l.records)), "isolation=read_committed")
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return checkConsumed(r.cl, events, l.records)
}

// transactionOffsetsFeature: the last transaction is aborted, so the offset before it stays.
func transactionOffsetsFeature(ctx context.Context, r *compatRun) error {
	group := r.topic("transaction-offsets")
	x, _, err := r.transact(ctx, "transaction-offsets", "group="+group)
	if err != nil {
		return err
	}
	got, err := compatCommittedOffsets(ctx, r.c, group, x.topic, 1)
	if want := int64(2*x.pairs - 1); err == nil && got[0] != want {
		err = fmt.Errorf("the group's offset is %d, want %d of the last committed transaction", got[0], want)
	}
	return err
}

func transactionalPerfTool(ctx context.Context, r *compatRun) error {
	const count = 500
	topic, err := r.withTopic(ctx, "perf-transactions", 3)
	if err != nil {
		return err
	}
	if _, err = r.tool(ctx, "", "org.apache.kafka.tools.ProducerPerformance", "--topic", topic, "--num-records", strconv.Itoa(count), "--record-size", "100",
		"--throughput", "500", "--transactional-id", topic, "--transaction-duration-ms", "100"); err != nil {
		return err
	}
	l, err := settledLog(ctx, r.c, topic, 3)
	if err == nil && (len(l.records) != count || l.markers == 0) {
		err = fmt.Errorf("%d committed records and %d markers stand on the brokers, want %d in transactions", len(l.records), l.markers, count)
	}
	return err
}

// transactionsTool looks at a transaction that is open.
func transactionsTool(ctx context.Context, r *compatRun) error {
	const class, id = "org.apache.kafka.tools.TransactionsCommand", "tools.open"
	topic, err := r.withTopic(ctx, "open", 1)
	if err != nil {
		return err
	}
	cl, err := kgo.NewClient(append(harness.ClientOpts(r.c.Bootstrap()), kgo.TransactionalID(id), kgo.TransactionTimeout(4*featureTime))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	written, err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("open")}).First()
	if err != nil {
		return err
	}
	producer := strconv.FormatInt(written.ProducerID, 10)
	for command, want := range map[string][]string{
		"list":                              {id, producer, "Ongoing"},
		"describe --transactional-id " + id: {id, producer, "Ongoing", topic + "-0"},
		"describe-producers --partition 0 --topic " + topic: {producer},
	} {
		out, err := r.tool(ctx, "", class, strings.Fields(command)...)
		if err == nil {
			err = wantText(out, want...)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	// With no time allowed, it asks the coordinator about every open transaction.
	out, err := r.tool(ctx, "", class, "find-hanging", "--topic", topic, "--max-transaction-timeout", "0")
	if err == nil && strings.Contains(out, producer) {
		err = fmt.Errorf("find-hanging names a transaction that its coordinator knows: %s", out)
	}
	return errors.Join(err, cl.EndTransaction(ctx, kgo.TryCommit))
}
