//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestTransactions commits, aborts, fences and times out transactions over three Raft groups, commits offsets
// in one, and kills the coordinator in the middle of another. With read_committed the nodes and each broker
// then give the committed records, and no others.
func TestTransactions(t *testing.T) {
	const topic, copies, partitions = "orders", "copies", 3
	c := harness.NewClusterWith(t, harness.ClusterOpts{Prepare: func(_ *testing.T, n *harness.Node) {
		n.Broker.Settings = append(n.Broker.Settings, "transaction.abort.timed.out.transaction.cleanup.interval.ms=500")
	}})
	c.CreateTopic(c.Node(1), topic, partitions)
	c.CreateTopic(c.Node(1), copies, 1)

	p := newTransactor(t, c, "orders")
	p.write(topic, partitions, "first")
	p.commit()
	p.write(topic, partitions, "aborted")
	if err := p.EndTransaction(p.ctx, kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	late := newTransactor(t, c, "late", kgo.TransactionTimeout(1500*time.Millisecond))
	late.write(topic, partitions, "timed out")
	p.write(topic, partitions, "fenced")
	next := newTransactor(t, c, "orders")
	next.write(topic, partitions, "second")
	next.commit()
	readsCommitted(t, c.Bootstrap(), topic, partitions, "first", "second") // after the timeout
	for name, p := range map[string]*transactor{"with a successor": p, "after its timeout": late} {
		if err := p.EndTransaction(p.ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
			t.Errorf("the commit of a producer %s: %v", name, err)
		}
	}

	copyOnce(t, c, topic, copies, 2*partitions)

	next.write(topic, partitions, "across the kill")
	var leaders map[int]int
	harness.WaitFor(t, "the coordinator", time.Minute, func(ctx context.Context) (err error) {
		if leaders, err = c.Leaders(ctx); err == nil && leaders[0] < 1 {
			err = errors.New("the catalog has no leader")
		}
		return err
	})
	c.KillNode(leaders[0])
	next.produce(topic, partitions, "after the kill")
	next.commit()
	c.RestartNode(leaders[0])
	want := []string{"first", "second", "across the kill", "after the kill"}
	readsCommitted(t, c.Bootstrap(), topic, partitions, want...)
	c.WaitHealthy()
	for _, n := range c.Nodes {
		readsCommitted(t, []string{n.Broker.Addr()}, topic, partitions, want...)
		readsCommitted(t, []string{n.Broker.Addr()}, copies, 1, slices.Repeat([]string{"copy"}, 2*partitions)...)
	}
	c.Verify()
	harness.WaitFor(t, "no open transaction in the status", 30*time.Second, func(ctx context.Context) error {
		out, err := c.Node(2).CLI(ctx, "status", "--verbose")
		if err == nil && !strings.Contains(out, "transactions: on, 0 open") {
			err = errors.New(out)
		}
		return err
	})
}

// transactor is a transactional producer.
type transactor struct {
	*kgo.Client
	t   *testing.T
	ctx context.Context
}

func transactorOpts(c *harness.Cluster, id string, more ...kgo.Opt) []kgo.Opt {
	return slices.Concat(harness.ClientOpts(c.Bootstrap()), []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(2 * time.Minute),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.RequestRetries(1000)}, more)
}

func newTransactor(t *testing.T, c *harness.Cluster, id string, more ...kgo.Opt) *transactor {
	t.Helper()
	cl, err := kgo.NewClient(transactorOpts(c, id, more...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return &transactor{cl, t, ctx}
}

// write begins a transaction with a record in each partition.
func (p *transactor) write(topic string, partitions int32, value string) {
	p.t.Helper()
	harness.WaitFor(p.t, "a producer id", time.Minute, func(context.Context) error { return p.BeginTransaction() })
	p.produce(topic, partitions, value)
}

func (p *transactor) produce(topic string, partitions int32, value string) {
	p.t.Helper()
	var records []*kgo.Record
	for n := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: n, Value: []byte(value)})
	}
	if err := p.ProduceSync(p.ctx, records...).FirstErr(); err != nil {
		p.t.Fatalf("produce %q: %v", value, err)
	}
}

func (p *transactor) commit() {
	p.t.Helper()
	if err := p.EndTransaction(p.ctx, kgo.TryCommit); err != nil {
		p.t.Fatalf("commit: %v", err)
	}
}

// readsCommitted reads as many records as are wanted from each partition, with read_committed.
func readsCommitted(t *testing.T, bootstrap []string, topic string, partitions int32, want ...string) {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(200*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	got := make([][]string, partitions)
	for ctx.Err() == nil && slices.ContainsFunc(got, func(values []string) bool { return len(values) < len(want) }) {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got[r.Partition] = append(got[r.Partition], string(r.Value)) })
	}
	for n, values := range got {
		if !slices.Equal(values, want) {
			t.Fatalf("%s/%d at %v has %q, want %q", topic, n, bootstrap, values, want)
		}
	}
}

// copyOnce copies records in a transaction with their offsets. Its first try is aborted.
func copyOnce(t *testing.T, c *harness.Cluster, from, to string, records int) {
	t.Helper()
	s, err := kgo.NewGroupTransactSession(transactorOpts(c, "copier", kgo.ConsumerGroup("copiers"), kgo.ConsumeTopics(from),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	next := make(map[int32]int64)
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		if err := s.Begin(); err != nil {
			t.Fatal(err)
		}
		for read := 0; read < records && ctx.Err() == nil; {
			s.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				read, next[r.Partition] = read+1, r.Offset+1
				if err := s.ProduceSync(ctx, &kgo.Record{Topic: to, Value: []byte("copy")}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			})
		}
		if committed, err := s.End(ctx, commit); err != nil || committed != bool(commit) {
			t.Fatalf("committed: %t, %v", committed, err)
		}
	}
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group, fetch.RequireStable = "copiers", true
	harness.WaitFor(t, "stable offsets", 30*time.Second, func(ctx context.Context) error {
		resp, err := fetch.RequestWith(ctx, s.Client())
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != len(next) {
			return fmt.Errorf("%+v, %w", resp, err)
		}
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != 0 || p.Offset < next[p.Partition] { // it may be past a marker
				return fmt.Errorf("%+v, want offset %d", p, next[p.Partition])
			}
		}
		return nil
	})
}
