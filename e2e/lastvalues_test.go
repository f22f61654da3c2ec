//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"lockstep/e2e/harness"
)

const tablePartitions = 2

// table is a compacted topic whose keys a client overwrites and deletes.
type table struct {
	topic        string
	transactions bool
	rnd          *rand.Rand
	written      int
	values       map[string]string // of what was acknowledged and committed
	deleted      int
}

func newTable(ctx context.Context, c *harness.Cluster, topic string, transactions bool, tombstonesStay time.Duration) *table {
	c.CreateTopic(c.Node(1), topic, tablePartitions)
	alterTopic(c.T, ctx, c.Node(1), topic, 0, map[string]string{"cleanup.policy": "compact", "segment.ms": "3000",
		"min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": fmt.Sprint(tombstonesStay.Milliseconds())})

	return &table{topic: topic, transactions: transactions, rnd: rand.New(rand.NewPCG(1, 2)), values: make(map[string]string)}
}

// write sends ten records five times a second, until it is stopped.
func (tb *table) write(ctx context.Context, bootstrap []string, stopped *atomic.Bool) error {
	opts := append(harness.ClientOpts(bootstrap), kgo.DefaultProduceTopic(tb.topic))
	if tb.transactions {
		opts = append(opts, kgo.TransactionalID(tb.topic), kgo.TransactionTimeout(5*time.Minute))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()

	for !stopped.Load() && harness.Pause(ctx, 200*time.Millisecond) {
		if err := tb.writeSome(ctx, cl); err != nil {
			return fmt.Errorf("write to %s: %w", tb.topic, err)
		}
	}
	return ctx.Err()
}

// writeSome picks keys from a window that moves on, so that old keys keep their last value or stay deleted.
func (tb *table) writeSome(ctx context.Context, cl *kgo.Client) error {
	var records []*kgo.Record
	for range 10 {
		tb.written++
		r := kgo.KeyStringRecord(fmt.Sprint("key-", tb.written/5+tb.rnd.IntN(100)), fmt.Sprint(tb.written))
		if tb.rnd.IntN(3) == 0 {
			r.Value = nil
		}
		records = append(records, r)
	}

	commits := !tb.transactions || tb.rnd.IntN(4) > 0
	if tb.transactions {
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
	}
	err := cl.ProduceSync(ctx, records...).FirstErr()
	if tb.transactions && err == nil {
		err = cl.EndTransaction(ctx, kgo.TransactionEndTry(commits))
	}
	if err != nil || !commits {
		return err
	}

	for _, r := range records {
		tb.deleted += applyRecord(tb.values, r)
	}
	return nil
}

// applyRecord returns 1 for a tombstone.
func applyRecord(values map[string]string, r *kgo.Record) int {
	if r.Value == nil {
		delete(values, string(r.Key))
		return 1
	}

	values[string(r.Key)] = string(r.Value)
	return 0
}

// whileWriting writes to the tables until do returns.
func whileWriting(ctx context.Context, c *harness.Cluster, tables []*table, do func()) {
	var stopped atomic.Bool
	var writers errgroup.Group
	for _, tb := range tables {
		writers.Go(func() error { return tb.write(ctx, c.Bootstrap(), &stopped) })
	}

	do()
	stopped.Store(true)
	if err := writers.Wait(); err != nil {
		c.T.Fatal(err)
	}
}

// wantOnBrokers reads each broker directly. It returns how many tombstones each still has.
func (tb *table) wantOnBrokers(ctx context.Context, c *harness.Cluster) (tombstones []int) {
	c.T.Helper()
	for _, n := range c.Serving() {
		values, found, err := tb.read(ctx, n.Broker.Addr())
		if err != nil || !maps.Equal(values, tb.values) {
			c.T.Errorf("the broker of node %d has %d keys of %s, want %d with their last values: %v", n.ID, len(values), tb.topic, len(tb.values), err)
		}
		tombstones = append(tombstones, found)
	}
	return tombstones
}

func (tb *table) read(ctx context.Context, broker string) (values map[string]string, tombstones int, err error) {
	ends := make(map[int32]int64)
	for p := range int32(tablePartitions) {
		if ends[p], err = harness.EndOffset(ctx, broker, tb.topic, p); err != nil {
			return nil, 0, err
		}
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics(tb.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return nil, 0, err
	}
	defer cl.Close()

	for values = make(map[string]string); len(ends) > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			return nil, 0, err
		}

		for _, r := range fetches.Records() {
			if !r.Attrs.IsControl() && string(r.Key) != "lockstep.filler" {
				tombstones += applyRecord(values, r)
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		}
	}
	return values, tombstones, nil
}

// TestCleanersRaiseNoAlarm compares keys about once a minute, and after each restart, while three cleaners work at their own paces
// and tombstones expire. E2E_MINUTES sets the length.
func TestCleanersRaiseNoAlarm(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Prepare: func(_ *testing.T, n *harness.Node) {
			n.Broker.Settings = append(n.Broker.Settings, fmt.Sprint("log.cleaner.backoff.ms=", []int{500, 20_000, 150_000}[n.ID-1]))
		},
		Settings: func(n *harness.Node) []string { return append(shortLog(n), "recovery.scrub_interval=2s") }})

	length := time.Duration(harness.EnvInt(t, "E2E_MINUTES", 10)) * time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), length+6*time.Minute)
	defer cancel()
	tables := []*table{newTable(ctx, c, "plain", false, time.Minute), newTable(ctx, c, "transactions", true, time.Minute)}

	restartBroker := func(id int) {
		c.Node(id).Broker.Kill9(t)
		c.RestartBrokerOf(c.Node(id))
	}
	restartMachine := func(id int) {
		c.KillNode(id)
		c.RestartNode(id)
	}
	refill := func(id int) {
		c.CreateTopic(c.Node(1), "bulk", 24)
		fillTopic(t, c.Bootstrap(), "bulk", 24, 96<<20) // the Raft logs move on
		c.WaitHealthy()
		c.WipeBrokerOf(ctx, c.Node(id))
	}
	faults := []func(int){restartBroker, restartMachine, restartMachine, restartBroker, refill, restartMachine, restartBroker, restartMachine}

	whileWriting(ctx, c, tables, func() {
		began, step := time.Now(), length/time.Duration(len(faults)+1)
		for i, fault := range faults {
			harness.Pause(ctx, time.Until(began.Add(time.Duration(i+1)*step)))
			fault(1 + i%3)
			c.WaitHealthy()
		}
		harness.Pause(ctx, time.Until(began.Add(length)))
	})
	c.WaitHealthy()
	c.Verify()

	for _, tb := range tables {
		left := tb.wantOnBrokers(ctx, c)
		t.Logf("%s: %d records, %d keys; of %d tombstones the brokers have %v", tb.topic, tb.written, len(tb.values), tb.deleted, left)

		if left[0] > tb.deleted/4 || left[0] == left[2] {
			t.Errorf("%s: the cleaners have not expired tombstones at different paces", tb.topic)
		}
		if !strings.Contains(strings.Join(c.Node(2).LogLines("copied the records that the broker was missing"), "\n"), tb.topic) {
			t.Errorf("%s was not copied from a peer", tb.topic)
		}
	}
	wantNoLines(c, "partition quarantined", "keys differ", "saved records")
}

func wantNoLines(c *harness.Cluster, texts ...string) {
	c.T.Helper()
	for _, text := range texts {
		if lines := c.LogLines(text); len(lines) > 0 {
			c.T.Errorf("%d lines with %q, first: %s", len(lines), text, lines[0])
		}
	}
}

// TestHoleInACompactedLog takes records from one of two brokers, whose cleaners have left gaps everywhere. If the other broker
// has kept running, it is right. If both have restarted, the operator decides.
func TestHoleInACompactedLog(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Witness: true, Prepare: func(t *testing.T, n *harness.Node) {
		if n.Broker != nil {
			compactsAtOnce(t, n)
		}
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()

	tb := newTable(ctx, c, "accounts", false, time.Hour)
	whileWriting(ctx, c, []*table{tb}, func() { harness.Pause(ctx, 20*time.Second) })
	damaged := c.Node(2)

	cutHole(t, damaged, tb.topic)
	damaged.Broker.Restart(t)
	harness.WaitFor(t, "the repair", 2*time.Minute, func(context.Context) error {
		if len(damaged.LogLines("the topic is complete again")) == 0 {
			return errors.New("the topic is not rebuilt")
		}
		return nil
	})
	c.WaitHealthy()
	tb.wantOnBrokers(ctx, c)

	c.KillNode(1)
	cutHole(t, damaged, tb.topic)
	damaged.Broker.Restart(t)
	c.RestartNode(1)
	harness.WaitFor(t, "the conflict", 2*time.Minute, func(ctx context.Context) error {
		said, _ := damaged.CLI(ctx, "status")
		if len(damaged.LogLines("keys differ")) == 0 || !strings.Contains(said, "cannot tell which is right") {
			return fmt.Errorf("status says:\n%s", said)
		}
		t.Log(said)
		return nil
	})

	damaged.Must(t, "rebuild", tb.topic)
	c.WaitHealthy()
	c.Verify()
	tb.wantOnBrokers(ctx, c)
	if lines := c.Node(1).LogLines("partition quarantined"); len(lines) > 0 {
		t.Errorf("the intact replica was quarantined: %s", lines[0])
	}
}

// cutHole stops a broker, and removes a few batches from the middle of a cleaned segment. Its indexes go too.
func cutHole(t *testing.T, n *harness.Node, topic string) {
	t.Helper()
	n.Broker.Stop(t)

	logs, err := filepath.Glob(filepath.Join(n.Broker.DataDir(), topic+"-0", "*.log"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("no segment of %s: %v", topic, err)
	}
	raw, err := os.ReadFile(logs[0])
	if err != nil {
		t.Fatal(err)
	}

	batches := batchesOf(raw)
	from := len(batches) / 4
	left := slices.Delete(batches, from, 2*from)

	name := strings.TrimSuffix(logs[0], ".log")
	err = errors.Join(os.WriteFile(logs[0], slices.Concat(left...), 0o644), os.Remove(name+".index"), os.Remove(name+".timeindex"))
	if err != nil {
		t.Fatal(err)
	}
}

// batchesOf splits a segment. Each batch begins with its offset and the length of its rest.
func batchesOf(raw []byte) (batches [][]byte) {
	for len(raw) > 0 {
		size := 12 + binary.BigEndian.Uint32(raw[8:])
		batches, raw = append(batches, raw[:size]), raw[size:]
	}
	return batches
}
