//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// The topics of a ledger. Each has one partition.
const (
	journal  = "journal"
	balances = "balances" // compacted
)

// ledger writes transactions to both topics, and knows which records were committed.
type ledger struct {
	mu        sync.Mutex
	committed map[string]map[int64]entry // by topic and offset
	written   int
}

type entry struct{ key, value string }

func newLedger(ctx context.Context, t *testing.T, addr string) *ledger {
	t.Helper()
	createWith(ctx, t, addr, journal)
	createWith(ctx, t, addr, balances, "cleanup.policy", "compact", "segment.ms", "500", "min.cleanable.dirty.ratio", "0.01",
		"max.compaction.lag.ms", "1000", "delete.retention.ms", "1000")
	return &ledger{committed: map[string]map[int64]entry{journal: {}, balances: {}}}
}

// clerk is one transactional producer of a ledger.
type clerk struct {
	*ledger
	cl   *kgo.Client
	open []*kgo.Record
}

func (l *ledger) clerk(t *testing.T, id string, bootstrap ...string) *clerk {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return &clerk{ledger: l, cl: cl}
}

// write adds three records for each topic to the open transaction, or to a new one. Most keys repeat.
func (c *clerk) write(ctx context.Context, topics ...string) error {
	if len(c.open) == 0 {
		if err := c.cl.BeginTransaction(); err != nil {
			return err
		}
	}
	c.mu.Lock()
	c.written++
	n := c.written
	c.mu.Unlock()
	var records []*kgo.Record
	for _, topic := range topics {
		for _, key := range []string{"hot", fmt.Sprint("warm", n%5), fmt.Sprint("cold", n/4)} {
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(key), Value: fmt.Append(nil, n)})
		}
	}
	c.open = append(c.open, records...)
	return c.cl.ProduceSync(ctx, records...).FirstErr()
}

func (c *clerk) end(ctx context.Context, commit bool) error {
	records := c.open
	c.open = nil
	if err := c.cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil || !commit {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range records {
		c.committed[r.Topic][r.Offset] = entry{string(r.Key), string(r.Value)}
	}
	return nil
}

// rounds writes n transactions, and aborts every third.
func (c *clerk) rounds(ctx context.Context, n int) error {
	for i := range n {
		if err := c.write(ctx, journal, balances); err != nil {
			return err
		}
		if err := c.end(ctx, i%3 != 1); err != nil {
			return err
		}
	}
	return nil
}

// awaitCleaned writes until a broker's cleaner has removed records and markers.
func (c *clerk) awaitCleaned(t *testing.T, broker string) {
	t.Helper()
	harness.WaitFor(t, "the cleaner to remove a marker", time.Minute, func(ctx context.Context) error {
		if err := c.rounds(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		got, err := fetchCommitted(ctx, broker, "", balances, 0)
		if err != nil {
			return err
		}
		first, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true}, got, kgo.DefaultDecompressor(), nil)
		for _, r := range first.Records {
			if r.Offset == 7 { // that of the second transaction, which was aborted
				return errors.New("it is there")
			}
		}
		return first.Err
	})
}

func fetchCommitted(ctx context.Context, addr, rack, topic string, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(11)
	req.ReplicaID, req.MaxBytes, req.IsolationLevel, req.SessionEpoch, req.Rack = -1, 1<<20, 1, -1, rack
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 8<<10
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := harness.RawCall[*kmsg.FetchResponse](ctx, addr, req)
	if err != nil {
		return nil, err
	}
	got := &resp.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}

// readCommitted returns what a consumer gets from one address, from an offset to the end. No transaction
// may be open. Without a rack the address is a broker's, which shows fillers.
func readCommitted(ctx context.Context, addr, rack, topic string, from int64) (map[int64]entry, error) {
	all := make(map[int64]entry)
	for {
		got, err := fetchCommitted(ctx, addr, rack, topic, from)
		switch {
		case err != nil:
			return nil, err
		case got.LastStableOffset != got.HighWatermark:
			return nil, fmt.Errorf("the stable offset is %d, and the log ends at %d", got.LastStableOffset, got.HighWatermark)
		case from >= got.HighWatermark:
			return all, nil
		}
		read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: kgo.ReadCommitted()}, got, kgo.DefaultDecompressor(), nil)
		if read.Err != nil || next <= from {
			return nil, errors.Join(fmt.Errorf("nothing at offset %d", from), read.Err)
		}
		for _, r := range read.Records {
			if rack != "" || string(r.Key) != "lockstep.filler" {
				all[r.Offset] = entry{string(r.Key), string(r.Value)}
			}
		}
		from = next
	}
}

// matches checks that records are the committed ones from an offset on. Compaction may have removed all
// but the last of a key.
func (l *ledger) matches(topic string, from int64, got map[int64]entry) error {
	l.mu.Lock()
	want := maps.Clone(l.committed[topic])
	l.mu.Unlock()
	last := make(map[string]int64)
	for offset, e := range want {
		last[e.key] = max(last[e.key], offset)
	}
	for offset, e := range got {
		if want[offset] != e {
			return fmt.Errorf("offset %d has %v, and committed is %v", offset, e, want[offset])
		}
	}
	for offset, e := range want {
		if _, there := got[offset]; !there && offset >= from && (topic == journal || offset == last[e.key]) {
			return fmt.Errorf("offset %d lacks the committed %v", offset, e)
		}
	}
	return nil
}

// isAt waits until an address shows the committed records. The journal starts at an offset.
func (l *ledger) isAt(t *testing.T, what, addr, rack string, journalStart int64) {
	t.Helper()
	for topic, from := range map[string]int64{journal: journalStart, balances: 0} {
		harness.WaitFor(t, fmt.Sprintf("the committed records of %s %s", topic, what), harness.SettleWithin, func(ctx context.Context) error {
			got, err := readCommitted(ctx, addr, rack, topic, from)
			if err != nil {
				return err
			}
			return l.matches(topic, from, got)
		})
	}
}

// isEverywhere reads through every node, and from every broker.
func (l *ledger) isEverywhere(c *harness.Cluster, journalStart int64) {
	c.T.Helper()
	for _, n := range c.Nodes {
		l.isAt(c.T, fmt.Sprint("through node ", n.ID), n.KafkaAddr(), n.Rack(), journalStart)
		l.isAt(c.T, fmt.Sprint("on broker ", n.ID), n.Broker.Addr(), "", journalStart)
	}
}

// ledgerCluster has a short Raft log and a quick scrub.
func ledgerCluster(seed func(*harness.Cluster)) harness.ClusterOpts {
	return harness.ClusterOpts{Seed: seed, Prepare: compactsAtOnce, Settings: func(n *harness.Node) []string {
		return append(shortLog(n), "recovery.scrub_interval=2s")
	}}
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// plain writes a record outside any transaction to each topic.
func (l *ledger) plain(ctx context.Context, t *testing.T, c *harness.Cluster) {
	t.Helper()
	cl, err := kgo.NewClient(harness.ClientOpts(c.Bootstrap())...)
	succeeds(t, err)
	defer cl.Close()
	for _, topic := range []string{journal, balances} {
		r := &kgo.Record{Topic: topic, Key: []byte("plain"), Value: []byte("v")}
		succeeds(t, cl.ProduceSync(ctx, r).FirstErr())
		l.mu.Lock()
		l.committed[topic][r.Offset] = entry{"plain", "v"}
		l.mu.Unlock()
	}
}
