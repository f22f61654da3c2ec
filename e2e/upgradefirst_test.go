//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
)

// TestUpgradeOfTheFirstRelease takes both ways from firstRelease to this build, and the one that is
// not meant to be taken. Records and committed offsets stay.
func TestUpgradeOfTheFirstRelease(t *testing.T) {
	first := olderBinary(t, firstRelease)
	t.Run("with all nodes stopped", func(t *testing.T) {
		c := newFirstCluster(t, first)
		for _, n := range c.nodes {
			n.stopProxy(t)
			n.bin = lockstepBinary(t)
		}
		c.node(1).startProxy(t)
		c.node(2).startProxy(t)
		c.node(1).waitLevel(t, fsm.CoordinatorLevel) // although node 3 is down
		c.hasOffset(t)
		c.node(3).startProxy(t)
		c.isUpgraded(t)
	})
	t.Run("through the last release", func(t *testing.T) {
		last := olderBinary(t, lastRelease)
		c := newFirstCluster(t, first)
		for _, bin := range []string{last.get(t), lockstepBinary(t)} {
			for _, n := range c.nodes {
				n.restartWith(t, bin)
				c.waitHealthy()
				c.hasOffset(t)
			}
			if bin == last.get(t) {
				c.node(1).waitLevel(t, lastReleaseLevel)
			}
		}
		c.isUpgraded(t)
	})
	t.Run("an old node is told both ways", func(t *testing.T) {
		c := newFirstCluster(t, first)
		c.node(1).restartWith(t, lockstepBinary(t))
		for _, n := range c.nodes {
			waitFor(t, fmt.Sprintf("both ways in log and status of node %d", n.id), time.Minute, n.namesBothWays)
		}
		c.hasOffset(t) // the old nodes still coordinate
		c.node(1).waitLevel(t, 0)
		for _, n := range c.nodes {
			n.stopProxy(t)
			n.bin = lockstepBinary(t)
		}
		for _, n := range c.nodes {
			n.startProxy(t)
		}
		c.isUpgraded(t)
	})
}

func (n *node) namesBothWays(ctx context.Context) error {
	s, err := n.status(ctx)
	if err != nil {
		return err
	}
	for where, lines := range map[string][]string{"log": n.logLines("too old"), "status": s.Problems} {
		if said := strings.Join(lines, "\n"); !strings.Contains(said, "stop all nodes") || !strings.Contains(said, lastRelease[:7]) {
			return fmt.Errorf("its %s says %q", where, said)
		}
	}
	return nil
}

// firstCluster is a cluster that firstRelease has written records and an offset to.
type firstCluster struct {
	*cluster
	h *history
}

const firstTopic, firstGroup, firstPartitions, firstOffset = "kept", "readers", 3, 42

func newFirstCluster(t *testing.T, first *program) firstCluster {
	c := firstCluster{newClusterWith(t, clusterOpts{program: first}), newHistory(firstTopic)}
	c.createTopic(c.node(1), firstTopic, firstPartitions)
	produceAll(t, c.h, c.bootstrap(), "before", firstPartitions, 50)
	commit := &kmsg.OffsetCommitRequest{Version: 5, Group: firstGroup, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: firstTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: firstOffset}}}}}
	c.atCoordinator(t, "a commit", func(ctx context.Context, addr string) error {
		resp, err := rawCall[*kmsg.OffsetCommitResponse](ctx, addr, commit)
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
	waitFor(t, what, time.Minute, func(ctx context.Context) error {
		var failed []error
		for _, n := range c.nodes {
			err := try(ctx, n.kafkaAddr())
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
		resp, err := rawCall[*kmsg.OffsetFetchResponse](ctx, addr, &kmsg.OffsetFetchRequest{Version: 2, Group: firstGroup})
		if err != nil || resp.ErrorCode != 0 {
			return fmt.Errorf("%+v, %v", resp, err)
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
	c.waitHealthy()
	c.node(1).waitLevel(t, fsm.FeatureLevel)
	c.hasOffset(t)
	produceAll(t, c.h, c.bootstrap(), "after", firstPartitions, 50)
	c.waitBrokersHold(c.nodes, firstTopic, c.h.ends())
	c.h.check(c.readBrokers(c.nodes, firstTopic, firstPartitions), firstPartitions).report(t)
	c.verify()
}
