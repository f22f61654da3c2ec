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

// startSmallProducers has each send a record to every partition each UPGRADE_TICK_MS (1000).
func startSmallProducers(t *testing.T, c *harness.Cluster) *smallProducers {
	t.Helper()
	c.CreateTopic(c.Node(1), smallTopic, smallPartitions)
	var names []string
	for i := range 64 {
		names = append(names, fmt.Sprintf("producer-of-small-batches-%03d", i))
	}
	tick := time.Duration(harness.EnvInt(t, "UPGRADE_TICK_MS", 1000)) * time.Millisecond
	return &smallProducers{t, c, harness.StartWorkloadWith(t, uncompressed, c.Bootstrap(), smallTopic, smallPartitions, tick, names...)}
}

// noneMerged fails if a running node has applied a merged batch. A node forgets its counters
// when it ends, so this comes before each end.
func (s *smallProducers) noneMerged(ctx context.Context) {
	s.t.Helper()
	for _, n := range s.c.Nodes {
		if lines := n.LogLines(unknownCommand); len(lines) > 0 {
			s.t.Fatalf("node %d stopped: %s", n.ID, lines[0])
		}
		if !n.Running() {
			continue
		}
		var counted harness.Merges
		harness.WaitFor(s.t, "the counters", time.Minute, func(context.Context) (err error) {
			counted, err = n.Merges(ctx)
			return err
		})
		if counted != (harness.Merges{}) {
			s.t.Fatalf("node %d counts %+v while a member has the older build", n.ID, counted)
		}
	}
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
