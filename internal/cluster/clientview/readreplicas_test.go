package clientview_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// Consumers are sent to another node of their rack as long as its broker is up, has a complete
// copy and keeps up.
func TestReadReplicas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 2)
		group := clustertest.TopicGroup(topic, 0)
		lead := r.LeaderOf(group)
		follower := r.Members[lead.ID%3+1]
		here := []proxy.TopicPartition{{Topic: topic.ID}, {Topic: topic.ID, Partition: 7}, {Topic: 99}}
		nearest := func() int32 {
			got := lead.Cluster.ReadReplicas(clustertest.RackOf(follower.ID), here)
			if got[1] != 0 || got[2] != 0 {
				t.Errorf("partitions that do not exist are read at nodes %d and %d", got[1], got[2])
			}
			return got[0]
		}
		sent := func(why string) {
			t.Helper()
			r.Until(why, func() bool { return nearest() == follower.ID })
		}
		kept := func(why string) {
			t.Helper()
			r.Until(why, func() bool { return nearest() == 0 })
		}
		sent("a healthy follower")
		if got := lead.Cluster.ReadReplicas(clustertest.RackOf(lead.ID), here)[0]; got != 0 {
			t.Errorf("the leader sends clients of its own rack to node %d", got)
		}
		if got := lead.Cluster.ReadReplicas("", here)[0]; got != 0 {
			t.Errorf("the leader sends clients without a rack to node %d", got)
		}
		if tp := (proxy.TopicPartition{Topic: topic.ID}); !follower.Cluster.Follows(tp) {
			t.Error("a healthy follower does not serve")
		}
		follower.Applier.Edit(func() {
			if follower.Applier.FollowerRead.Topic != topic.ID {
				t.Error("the applier does not hear that consumers wait for the partition")
			}
		})

		follower.Broker.Set(announce.BrokerReport{})
		kept("its broker is away")
		if follower.Cluster.Follows(here[0]) {
			t.Error("a follower without a broker serves")
		}
		follower.Broker.Set(announce.BrokerReport{Up: true, Since: time.Now()})
		sent("its broker is back")

		bad := apply.PartitionStatus{Topic: "t", TopicID: topic.ID, State: replicastate.Quarantined}
		follower.Applier.Edit(func() {
			follower.Applier.Trouble[group] = []apply.PartitionStatus{bad}
			follower.Applier.Unready[fsm.TP{Topic: topic.ID}] = true
		})
		kept("its copy is quarantined")
		if follower.Cluster.Follows(here[0]) {
			t.Error("a follower serves a quarantined copy")
		}
		bad.Partition = 1
		follower.Applier.Edit(func() {
			follower.Applier.Trouble[group] = []apply.PartitionStatus{bad}
			follower.Applier.Unready = map[fsm.TP]bool{{Topic: topic.ID, Partition: 1}: true}
		})
		sent("another partition is quarantined")
		if !follower.Cluster.Follows(here[0]) || follower.Cluster.Follows(proxy.TopicPartition{Topic: topic.ID, Partition: 1}) {
			t.Error("a follower serves the quarantined partition, or not the other")
		}
		many := make([]apply.PartitionStatus, announce.MaxReasons+1)
		for i := range many {
			many[i] = apply.PartitionStatus{TopicID: 1000, Partition: int32(i), State: replicastate.Copying}
		}
		follower.Applier.Edit(func() { follower.Applier.Trouble[group] = many })
		sent("many other partitions are in trouble")
		last := apply.PartitionStatus{TopicID: topic.ID, State: replicastate.Refused} // it has no place among the reasons
		follower.Applier.Edit(func() { follower.Applier.Trouble[group] = append(many, last) })
		kept("it is one of many")
		follower.Applier.Edit(func() { follower.Applier.Trouble[group] = nil })
		sent("none is")

		stuck := follower.Node.Group(group).Log().Applied().Get()
		follower.Applier.Edit(func() { follower.Applier.Stuck = map[uint32]uint64{group: stuck} })
		r.Produce(lead, topic, 0, clustertest.Batch(-1, -1, "a"))
		kept("its broker does not keep up")
		follower.Applier.Edit(func() { follower.Applier.Stuck = nil })
		sent("it does again")

		r.Stop(follower.ID)
		kept("it is gone")
	})
}
