//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

var uncompressed = []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression())}

// smallProducers are 64 producers of records of 100 bytes. They send at the same moments, so a
// leader that may merge does.
type smallProducers struct {
	t *testing.T
	c *harness.Cluster
	w *harness.Workload
}

const smallTopic, smallPartitions = "small", 6

// TestRollingUpgradeUnderFlood upgrades under the first row of make bench: each producer has 64 records
// under way, and sends as fast as they are acknowledged. The older build's brokers lag under that, so
// the cluster is never healthy, and the next node is stopped when the last one has the Raft logs.
func TestRollingUpgradeUnderFlood(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: harness.OlderBinary(t, harness.EnvOr("UPGRADE_FROM", harness.PreviousRelease))})
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	small := startSmallProducers(t, c, time.Millisecond, kgo.MaxBufferedRecords(64))
	for _, n := range c.Nodes {
		small.goOn(ctx)
		n.StopProxy(t)
		n.Bin = harness.LockstepBinary(t)
		n.StartProxy(t)
		waitForRaftLogs(t, n)
	}
	small.waitMerged()
	small.goOn(ctx)
	if err := small.w.StopProducing(ctx); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	c.WaitHealthyWithin(5 * time.Minute)
	small.finish(ctx)
	c.Verify()
}

// waitForRaftLogs returns when a node has applied what each group had committed since it started.
func waitForRaftLogs(t *testing.T, n *harness.Node) {
	t.Helper()
	committed := map[int]uint64{}
	harness.WaitFor(t, fmt.Sprint("the Raft logs on node ", n.ID), 3*time.Minute, func(ctx context.Context) error {
		s, err := n.Status(ctx)
		if err != nil {
			return err
		}
		for _, g := range s.Groups {
			var applied uint64
			for _, m := range g.Members {
				if m.Node == g.Leader && committed[g.Group] == 0 {
					committed[g.Group] = m.CommitIndex
				}
				if m.Node == n.ID {
					applied = m.AppliedIndex
				}
			}
			if applied == 0 || committed[g.Group] == 0 || applied < committed[g.Group] {
				return fmt.Errorf("group %d: it has applied %d of %d", g.Group, applied, committed[g.Group])
			}
		}
		return nil
	})
}

// goOn returns when each partition has acknowledged several times what may be under way.
func (s *smallProducers) goOn(ctx context.Context) {
	s.t.Helper()
	const each = 5000
	begun := time.Now()
	if err := s.w.H.WaitAcks(ctx, smallPartitions, begun, each); err != nil {
		s.t.Fatal(err)
	}
	s.t.Logf("at least %.0f records a second", smallPartitions*each/time.Since(begun).Seconds())
}

// startSmallProducers has each send a record to every partition at each tick.
func startSmallProducers(t *testing.T, c *harness.Cluster, tick time.Duration, opts ...kgo.Opt) *smallProducers {
	t.Helper()
	c.CreateTopic(c.Node(1), smallTopic, smallPartitions)
	var names []string
	for i := range 64 {
		names = append(names, fmt.Sprintf("producer-of-small-batches-%03d", i))
	}
	return &smallProducers{t, c, harness.StartWorkloadWith(t, append(opts, uncompressed...), c.Bootstrap(), smallTopic, smallPartitions, tick, names...)}
}

// waitMerged returns when every node has applied merged batches.
func (s *smallProducers) waitMerged() {
	s.t.Helper()
	for _, n := range s.c.Nodes {
		harness.WaitFor(s.t, fmt.Sprint("merges on node ", n.ID), time.Minute, func(ctx context.Context) error {
			counted, err := n.Merges(ctx)
			if err == nil && counted.Batches == 0 {
				err = errors.New("it counts none")
			}
			return err
		})
	}
}

// finish checks that every record was acknowledged, and is on every broker once.
func (s *smallProducers) finish(ctx context.Context) {
	s.t.Helper()
	if err := errors.Join(s.w.StopProducing(ctx), s.w.WaitConsumed(ctx)); err != nil {
		s.t.Fatalf("wait for the small producers' last records: %v", err)
	}
	sent, acked := s.w.H.Counts()
	if acked != sent {
		s.t.Errorf("%d of the small producers' %d records were acknowledged", acked, sent)
	}
	counted, err := s.c.Node(1).Merges(ctx)
	if err != nil {
		s.t.Error(err)
	}
	s.t.Logf("small producers: %d records; node 1 counts %+v", sent, counted)
	s.c.WaitBrokersHold(s.c.Nodes, smallTopic, s.w.H.Ends())
	s.w.H.Check(s.c.ReadBrokers(s.c.Nodes, smallTopic, smallPartitions), smallPartitions).Report(s.t)
}
