package adopt_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// A topic that one broker refuses is not created.
func TestCreateTopicAsksTheBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		held[2].Refuse("orders_eu", &foreigntopics.Obstacle{Code: kerr.InvalidTopicException.Code, Message: "collides", CollidesWith: "orders.eu"})
		err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "orders_eu", Partitions: 3})
		var ke *proxy.KafkaError
		if !errors.As(err, &ke) || ke.Code != kerr.InvalidTopicException.Code || !strings.Contains(ke.Message, `node 2 holds a topic "orders.eu"`) {
			t.Errorf("the client is told %v", err)
		}
		for _, m := range r.Members {
			r.Holds(m, fsm.CatalogGroup, "no such topic", func(g *fsm.Group) bool { return g.Catalog.TopicByName("orders_eu") == nil })
		}
	})
}

// If the brokers refuse a topic only after it was created, and it gets no leaders, it is
// deleted again.
func TestCreateTopicTakesOutWhatBrokersRefuse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		lead := r.LeaderOf(1)
		r.RefusePartitions(0, 1, 2)
		held[lead.ID].RefuseLater("late", policyViolation)
		err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "late", Partitions: 3})
		var ke *proxy.KafkaError
		if !errors.As(err, &ke) || ke.Code != kerr.PolicyViolation.Code || !strings.Contains(ke.Message, "no topics on Fridays") {
			t.Errorf("the client is told %v", err)
		}
		r.Holds(lead, fsm.CatalogGroup, "no topic", func(g *fsm.Group) bool { return g.Catalog.TopicByName("late") == nil })
	})
}

// If some brokers have the new topic, it stays, because it may have records.
func TestCreateTopicLeavesWhatOthersHave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		lead := r.LeaderOf(1)
		r.RefusePartitions(1)
		held[lead.ID].RefuseLater("late", policyViolation)

		// Another node may see the topic before the leader has announced that its partition is not ready.
		err := lead.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "late", Partitions: 3})
		if err == nil || !strings.Contains(err.Error(), "stays, for other brokers have it") {
			t.Errorf("the client is told %v", err)
		}
		r.Holds(lead, fsm.CatalogGroup, "the topic still", func(g *fsm.Group) bool { return g.Catalog.TopicByName("late").State == fsm.TopicLive })
	})
}

var policyViolation = &foreigntopics.Obstacle{Code: kerr.PolicyViolation.Code, Message: "no topics on Fridays"}

// A broker that is too busy to validate a topic has not accepted it.
func TestBusyBrokersAreAskedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		r.RefusePartitions(0, 1, 2)
		for _, b := range held {
			b.Refuse("late", policyViolation)
			b.StayBusy(15 * time.Second)
		}

		began := time.Now()
		if err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "late", Partitions: 3}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the client waited for %s of simulated time", took)
		}
		r.Holds(r.Members[1], fsm.CatalogGroup, "the deletion", func(g *fsm.Group) bool { return g.Catalog.WasDeleted(1) })
	})
}

// A node shows a leader for a new partition until that leader has announced that its broker lacks the partition.
func TestRefusedTopicIsDeletedAlthoughItSeemedToHaveLeaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		via := r.Members[1]
		held[2].RefuseLater("late", policyViolation)
		if err := via.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "late", Partitions: 3}); err != nil {
			t.Fatal(err)
		}

		r.RefusePartitions(0, 1, 2)
		r.Sees(via, "no leaders", func(s *clientview.Published) bool { return s.Leaderless() == 3 })
		r.Holds(via, fsm.CatalogGroup, "the deletion", func(g *fsm.Group) bool { return g.Catalog.WasDeleted(1) })
	})
}

// The node that created a topic does not see its records if the topic's Raft group is placed on other nodes.
func TestRefusedTopicWithRecordsOnOtherNodesStays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}, 3: {}}
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.Foreign = held[c.Self]
			c.Auto.ReplicationFactor = 1
		})
		via, holder := r.Members[1], r.Members[2]
		for group := uint32(1); group < clustertest.Groups; group++ {
			r.Until("a placement", func() bool { return via.Cluster.PlaceGroup(r.Ctx(), group, []int32{holder.ID}, 0) == nil })
			r.Until("the move", func() bool { return slices.Equal(holder.Node.Group(group).Voters(), []int32{holder.ID}) })
		}
		r.Until("node 1 to leave the groups", func() bool { return via.Cluster.Away(via.Node.Group(clustertest.Groups - 1)) })

		held[3].RefuseLater("late", policyViolation)
		topic := r.Create(via, "late", 1)
		r.Sees(holder, "its partition", func(s *clientview.Published) bool { return clustertest.Leads(s, "late", 0) == holder.ID })
		if result := r.Produce(holder, topic, 0, clustertest.Batch(-1, 0, "v")); result.Code != 0 {
			t.Fatalf("produce: %+v", result)
		}

		r.RefusePartitions(0)
		watch.Pause(t.Context(), 20*time.Second)
		if via.Node.TopicNamed("late") == nil {
			t.Error("a topic with an acknowledged record was deleted")
		}
	})
}
