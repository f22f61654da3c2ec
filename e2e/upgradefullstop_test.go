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

// newestLevel is the feature level of this build.
const newestLevel = 15

// TestUpgradeAfterAFullStop takes a cluster of each release to this build. Unless that is the previous release, one node is
// first upgraded alone, which is not supported, and must do no harm. Then all nodes are stopped, and only two are started again.
// Records, committed offsets and configs stay.
func TestUpgradeAfterAFullStop(t *testing.T) {
	for _, release := range []struct{ version, commit string }{
		{"0.1.0", harness.FirstRelease}, {"0.2.0", harness.SecondRelease}, {"0.3.0", harness.ThirdRelease},
		{"0.4.0", harness.FourthRelease}, {"1.0.0", harness.FifthRelease}, {"1.1.0", harness.SixthRelease},
		{"1.2.0", harness.SeventhRelease}, {"1.3.0", harness.EighthRelease}, {"1.4.0", harness.NinthRelease},
		{"1.5.0", harness.TenthRelease},
	} {
		t.Run(release.version, func(t *testing.T) {
			bin := harness.LockstepBinary(t)
			c := newOldCluster(t, harness.OlderBinary(t, release.commit))
			if release.commit != harness.PreviousRelease {
				restartWith(c.Node(1), t, bin)
				harness.WaitFor(t, "both ways to upgrade, in the logs and in status", time.Minute, c.namesBothWays)
				harness.ProduceAll(t, c.h, []string{c.Node(2).KafkaAddr(), c.Node(3).KafkaAddr()}, "beside", storedPartitions, 50)
				c.hasOffset(t)
			}

			for _, n := range c.Nodes {
				n.StopProxy(t)
				n.Bin = bin
			}
			c.Node(1).StartProxy(t)
			c.Node(2).StartProxy(t)
			waitLevel(c.Node(1), t, harness.PreviousReleaseLevel) // although node 3 is down
			c.hasOffset(t)
			c.Node(3).StartProxy(t)
			c.isUpgraded(t)
		})
	}
}

// TestUpgradeThroughThePreviousRelease takes a cluster of 1.4.0 to 1.5.0 and then to this build, one node at a time.
func TestUpgradeThroughThePreviousRelease(t *testing.T) {
	c := newOldCluster(t, harness.OlderBinary(t, harness.NinthRelease))
	upgradeTo := func(bin string) {
		for _, n := range c.Nodes {
			restartWith(n, t, bin)
			c.WaitHealthy()
			c.hasOffset(t)
		}
	}
	upgradeTo(harness.PreviousReleaseBinary(t).Get(t))
	waitLevel(c.Node(1), t, harness.PreviousReleaseLevel)
	upgradeTo(harness.LockstepBinary(t))
	c.isUpgraded(t)
}

// oldCluster is a cluster to which an earlier release has written records, an offset and a config.
type oldCluster struct {
	*harness.Cluster
	h *harness.History
}

const storedTopic, storedGroup, storedPartitions, storedOffset = "kept", "readers", 3, 42

// storedRetention is no default of any broker or release.
const storedRetention = "123456789000"

func newOldCluster(t *testing.T, old *harness.Program) oldCluster {
	c := oldCluster{harness.NewClusterWith(t, harness.ClusterOpts{Program: old}), harness.NewHistory(storedTopic)}
	c.CreateTopic(c.Node(1), storedTopic, storedPartitions)
	alterTopic(t, t.Context(), c.Node(1), storedTopic, 0, map[string]string{"retention.ms": storedRetention})
	harness.ProduceAll(t, c.h, c.Bootstrap(), "before", storedPartitions, 50)
	commit := &kmsg.OffsetCommitRequest{Version: 5, Group: storedGroup, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: storedTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: storedOffset}}}}}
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
func (c oldCluster) atCoordinator(t *testing.T, what string, try func(ctx context.Context, addr string) error) {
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

func (c oldCluster) hasOffset(t *testing.T) {
	t.Helper()
	c.atCoordinator(t, "the committed offset", func(ctx context.Context, addr string) error {
		resp, err := harness.RawCall[*kmsg.OffsetFetchResponse](ctx, addr, &kmsg.OffsetFetchRequest{Version: 2, Group: storedGroup})
		if err != nil || resp.ErrorCode != 0 {
			return fmt.Errorf("%+v, %w", resp, err)
		}
		if len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].Offset != storedOffset {
			t.Errorf("%s has lost the offset: %+v", addr, resp)
		}
		return nil
	})
}

// isUpgraded checks that the cluster reaches the newest level with all that it had.
func (c oldCluster) isUpgraded(t *testing.T) {
	t.Helper()
	c.WaitHealthy()
	waitLevel(c.Node(1), t, newestLevel)
	c.hasOffset(t)
	for _, n := range c.Nodes {
		if got := describeTopic(t.Context(), t, n.KafkaAddr(), storedTopic)["retention.ms"]; !strings.HasPrefix(got, storedRetention) {
			t.Errorf("node %d has retention.ms=%s, want %s", n.ID, got, storedRetention)
		}
	}
	harness.ProduceAll(t, c.h, c.Bootstrap(), "after", storedPartitions, 50)
	c.WaitBrokersHold(c.Nodes, storedTopic, c.h.Ends())
	c.h.Check(c.ReadBrokers(c.Nodes, storedTopic, storedPartitions), storedPartitions).Report(t)
	c.Verify()
}

// namesBothWays checks what an operator reads after upgrading only node 1: its status, and the log of every node.
func (c oldCluster) namesBothWays(ctx context.Context) error {
	s, err := c.Node(1).Status(ctx)
	if err != nil {
		return err
	}
	texts := map[string][]string{"status": s.Problems()}
	for _, n := range c.Nodes {
		texts[fmt.Sprint("the log of node ", n.ID)] = n.LogLines("works only beside")
	}
	for where, lines := range texts {
		if said := strings.Join(lines, "\n"); !strings.Contains(said, "stop all nodes") || !strings.Contains(said, "1.5.0 first") {
			return fmt.Errorf("%s says %q", where, said)
		}
	}
	return nil
}
