package requests_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/cluster/status"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// The catalog's leader has a mistake in its file. The other two keep offsets for a week.
func TestOneNodesRetentionDeletesNoOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) {
			if c.Offsets.IdleAfter = time.Millisecond; c.Self == 1 {
				c.Offsets.Retention = time.Nanosecond
			}
		})
		topic := r.Create(r.Members[1], "orders", 1)
		r.Until("node 1 coordinates", func() bool { m, _ := r.Coordinator(); return m.ID == 1 })
		one := r.Members[1]
		clock := func() (ms int64) {
			one.Node.Catalog().Read(func(s *fsm.Group) { ms = s.ClockMs })
			return ms
		}
		r.Commit("g", offsetOf(topic, 5))
		committed := clock()
		r.Until("offsets were checked when the commit was old", func() bool {
			return one.Cluster.ExpireOffsets(r.Ctx()) == nil && clock() > committed+10 || committedAt(r, one, "g") == "[]"
		})
		if got := committedAt(r, one, "g"); got == "[]" {
			t.Error("the offsets are gone")
		}
	})
}

func TestUnknownRetentionDeletesNoOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Offsets.Retention = 0
			c.Offsets.IdleAfter = time.Millisecond
		})
		r.Commit("g", offsetOf(r.Create(r.Members[1], "orders", 1), 5))
		leader, _ := r.Coordinator()

		for range 3 {
			if !keptAfterExpiry(r, leader, "g") {
				t.Fatal("the offsets are gone")
			}
		}
	})
}

func TestConsumerGroupsAtTheirLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.StateLimits = statesize.Limits{State: 1 << 20, ConsumerGroups: 100} })
		topic := r.Create(r.Members[1], "orders", 1)
		r.Commit("first", offsetOf(topic, 5))
		m, c := r.Coordinator()
		r.Reports(m, "the limit", func(s status.Cluster) bool {
			return !s.Healthy && hasProblemAt(&s, m.ID, "consumer groups take")
		})
		r.Commit("first", offsetOf(topic, 6))
		done := make(chan int16, 1)
		c.Commit(coordinator.Committer{Generation: -1, Version: 8}, consumers.OffsetCommit{Group: "second", RetentionMs: -1, Offsets: []consumers.OffsetToCommit{offsetOf(topic, 1)}},
			func(code int16, _ []int16) { done <- code })
		if code := <-done; code != kerr.InvalidCommitOffsetSize.Code {
			t.Errorf("a new consumer group: code %d", code)
		}
	})
}

func TestStatusWarnsOfManyAssignedPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) {
			s := c.GroupSettings()
			s.ConsumerSession, s.ConsumerMaxSize, s.MaxAssignedPartitions = time.Hour, 1, 8
			c.GroupSettings = func() coordinator.Settings { return s }
		})
		r.Create(r.Members[1], "orders", 2)
		m, c := r.Coordinator()
		c.ModernHeartbeat(&coordinator.ModernHeartbeat{Respond: func(*kmsg.ConsumerGroupHeartbeatResponse) {},
			ConsumerGroupHeartbeatRequest: &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}})
		r.Reports(m, "the warning", func(s status.Cluster) bool {
			return strings.Contains(fmt.Sprint(s.Warnings()), fmt.Sprintf("node %d: the members of all groups have 2 partitions", m.ID))
		})
	})
}

func TestFullCatalogTakesNoPartitionsAndNoTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.StateLimits = statesize.Limits{State: 4000, ConsumerGroups: 1 << 20} })
		topic := r.Create(r.Members[1], "orders", 1)
		r.Commit(strings.Repeat("g", 4000), offsetOf(topic, 5))
		m, _ := r.Coordinator()
		r.Reports(m, "the limit", func(s status.Cluster) bool {
			return hasProblemAt(&s, m.ID, "the state")
		})
		for _, err := range []error{m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "new", Partitions: 1}), m.Cluster.CreatePartitions(r.Ctx(), "orders", 2)} {
			if code, _ := proxy.AsKafkaError(err).Wire(); code != kerr.PolicyViolation.Code {
				t.Errorf("more partitions: %v", err)
			}
		}
		done := make(chan int16, 1)
		m.Cluster.Transactions.AddConsumerGroup(proxy.TransactionalProducer{ID: "tx"}, "g", func(code int16) { done <- code })
		if code := <-done; code != kerr.CoordinatorLoadInProgress.Code {
			t.Errorf("AddOffsetsToTxn: code %d", code)
		}
	})
}

// hasProblemAt reports whether a node has a problem with these words. The text may name other nodes with the same problem too.
func hasProblemAt(s *status.Cluster, node int32, words string) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool {
		return f.Node == node && f.Level != finding.Warning && strings.Contains(f.What, words)
	})
}
