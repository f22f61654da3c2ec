//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// Feature levels.
const (
	coordinatorLevel = 2 // from which the catalog's leader coordinates
	newestLevel      = 12
)

// TestUpgradeOfTheFirstRelease takes both ways from harness.FirstRelease to this build, and the one that is
// not meant to be taken. Records and committed offsets stay.
func TestUpgradeOfTheFirstRelease(t *testing.T) {
	first := harness.OlderBinary(t, harness.FirstRelease)
	t.Run("with all nodes stopped", func(t *testing.T) {
		c := newFirstCluster(t, first)
		for _, n := range c.Nodes {
			n.StopProxy(t)
			n.Bin = harness.LockstepBinary(t)
		}
		c.Node(1).StartProxy(t)
		c.Node(2).StartProxy(t)
		waitLevel(c.Node(1), t, coordinatorLevel) // although node 3 is down
		c.hasOffset(t)
		c.Node(3).StartProxy(t)
		c.isUpgraded(t)
	})
	t.Run("through the last release", func(t *testing.T) {
		last := harness.OlderBinary(t, harness.SecondRelease)
		c := newFirstCluster(t, first)
		for _, bin := range []string{last.Get(t), harness.LockstepBinary(t)} {
			for _, n := range c.Nodes {
				restartWith(n, t, bin)
				c.WaitHealthy()
				c.hasOffset(t)
			}
			if bin == last.Get(t) {
				waitLevel(c.Node(1), t, harness.SecondReleaseLevel)
			}
		}
		c.isUpgraded(t)
	})
	t.Run("an old node is told both ways", func(t *testing.T) {
		c := newFirstCluster(t, first)
		restartWith(c.Node(1), t, harness.LockstepBinary(t))
		for _, n := range c.Nodes {
			harness.WaitFor(t, fmt.Sprintf("both ways in log and status of node %d", n.ID), time.Minute, func(ctx context.Context) error { return namesBothWays(ctx, n) })
		}
		c.hasOffset(t) // the old nodes still coordinate
		waitLevel(c.Node(1), t, 0)
		for _, n := range c.Nodes {
			n.StopProxy(t)
			n.Bin = harness.LockstepBinary(t)
		}
		for _, n := range c.Nodes {
			n.StartProxy(t)
		}
		c.isUpgraded(t)
	})
}

// firstCluster is a cluster that harness.FirstRelease has written records and an offset to.
type firstCluster struct {
	*harness.Cluster
	h *harness.History
}

const firstTopic, firstGroup, firstPartitions, firstOffset = "kept", "readers", 3, 42

func newFirstCluster(t *testing.T, first *harness.Program) firstCluster {
	c := firstCluster{harness.NewClusterWith(t, harness.ClusterOpts{Program: first}), harness.NewHistory(firstTopic)}
	c.CreateTopic(c.Node(1), firstTopic, firstPartitions)
	harness.ProduceAll(t, c.h, c.Bootstrap(), "before", firstPartitions, 50)
	commit := &kmsg.OffsetCommitRequest{Version: 5, Group: firstGroup, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: firstTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: firstOffset}}}}}
	c.atCoordinator(t, "a commit", func(ctx context.Context, addr string) error {
		resp, err := harness.RawCall[*kmsg.OffsetCommitResponse](ctx, addr, commit)
		if err == nil && resp.Topics[0].Partitions[0].ErrorCode != 0 {
			err = fmt.Errorf("%+v", resp)
		}
		return err
	})
	return c
}

// atCoordinator waits until try succeeds at any node. Only the coordinator lets it.
func (c firstCluster) atCoordinator(t *testing.T, what string, try func(ctx context.Context, addr string) error) {
	t.Helper()
	harness.WaitFor(t, what, time.Minute, func(ctx context.Context) error {
		var failed []error
		for _, n := range c.Nodes {
			err := try(ctx, n.KafkaAddr())
			if err == nil {
				return nil
			}
			failed = append(failed, err)
		}
		return fmt.Errorf("the nodes say %v", failed)
	})
}

func (c firstCluster) hasOffset(t *testing.T) {
	t.Helper()
	c.atCoordinator(t, "the committed offset", func(ctx context.Context, addr string) error {
		resp, err := harness.RawCall[*kmsg.OffsetFetchResponse](ctx, addr, &kmsg.OffsetFetchRequest{Version: 2, Group: firstGroup})
		if err != nil || resp.ErrorCode != 0 {
			return fmt.Errorf("%+v, %w", resp, err)
		}
		if len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].Offset != firstOffset {
			t.Errorf("%s has lost the offset: %+v", addr, resp)
		}
		return nil
	})
}

// isUpgraded checks that the cluster reaches the newest level with all that it had.
func (c firstCluster) isUpgraded(t *testing.T) {
	t.Helper()
	c.WaitHealthy()
	waitLevel(c.Node(1), t, newestLevel)
	c.hasOffset(t)
	harness.ProduceAll(t, c.h, c.Bootstrap(), "after", firstPartitions, 50)
	c.WaitBrokersHold(c.Nodes, firstTopic, c.h.Ends())
	c.h.Check(c.ReadBrokers(c.Nodes, firstTopic, firstPartitions), firstPartitions).Report(t)
	c.Verify()
}

func namesBothWays(ctx context.Context, n *harness.Node) error {
	s, err := n.Status(ctx)
	if err != nil {
		return err
	}
	for where, lines := range map[string][]string{"log": n.LogLines("too old"), "status": s.Problems} {
		if said := strings.Join(lines, "\n"); !strings.Contains(said, "stop all nodes") || !strings.Contains(said, harness.SecondRelease[:7]) {
			return fmt.Errorf("its %s says %q", where, said)
		}
	}
	return nil
}
