package status_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// Nobody writes, so no lag shows that two brokers are empty.
func TestOneCompleteReplicaToleratesNothing(t *testing.T) {
	t.Parallel()
	for _, state := range []replicastate.State{replicastate.Connecting, replicastate.Copying} {
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			topic := r.Create(r.Members[1], "t", 1)
			group := clustertest.TopicGroup(topic, 0)
			last := r.LeaderOf(group)
			others := []*clustertest.Member{r.Members[last.ID%3+1], r.Members[(last.ID+1)%3+1]}
			for _, m := range others {
				m.Applier.Edit(func() {
					m.Applier.Trouble[group] = []apply.PartitionStatus{{Topic: "t", TopicID: topic.ID, State: state, Since: time.Now()}}
				})
			}
			r.Settle()

			for _, m := range r.Members {
				s := m.Cluster.Status()
				if s.Healthy || s.Tolerance().Spare != 0 || s.Safety.UnderReplicated != 1 || !slices.Equal(s.Safety.Partitions[0].Complete, []int32{last.ID}) {
					t.Errorf("%s, node %d: %+v, problems %q", state, m.ID, s.Safety, s.Problems())
				}
				if (len(s.OneCopy) > 0) != (state == replicastate.Copying) {
					t.Errorf("%s, node %d: one copy: %q", state, m.ID, s.OneCopy)
				}
			}
			awaitReason(r, last, "") // its pod stays in service
			awaitReason(r, others[0], "partition t/0 is "+state.String())
			if _, err := last.Cluster.RemoveNode(r.Ctx(), last.ID, true); err == nil || !strings.Contains(err.Error(), "replica of 1 partitions") {
				t.Errorf("%s: replacing the node with the last replica: %v", state, err)
			}

			for _, m := range others {
				m.Applier.Edit(func() { clear(m.Applier.Trouble) })
			}
			r.Reports(last, "health", func(s status.Cluster) bool { return s.Healthy && s.Tolerance().Spare == 1 })
		})
	}
}

// A removal was accepted, and then the other brokers lose their disks.
func TestLeavingNodeStaysWhileItHasTheLastReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		lead := r.LeaderOf(group)
		leaving := lead.ID%3 + 1
		others := []*clustertest.Member{lead, r.Members[leaving%3+1]}
		for _, m := range others {
			m.Applier.Edit(func() {
				m.Applier.Trouble[group] = []apply.PartitionStatus{{Topic: "t", TopicID: topic.ID, State: replicastate.Connecting, Since: time.Now()}}
			})
		}
		r.Settle()

		r.Submit(lead.Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: leaving})
		votes := func() bool { return slices.Contains(lead.Node.Group(group).Voters(), leaving) }
		watch.Pause(t.Context(), 10*time.Second)
		if !votes() {
			t.Fatal("the last complete replica has left")
		}

		lead.Applier.Edit(func() { clear(lead.Applier.Trouble) })
		r.Until("the removal", func() bool { return !votes() })
	})
}

func TestUnservedPartitionIsAProblemOnceItHasRecords(t *testing.T) {
	t.Parallel()
	for _, written := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			topic := r.Create(r.Members[1], "t", 1)
			lead := r.LeaderOf(clustertest.TopicGroup(topic, 0))
			r.Settle()
			if written {
				r.Produce(lead, topic, 0, clustertest.Batch(-1, -1, "a"))
			}

			lead.Applier.Edit(func() { lead.Applier.Unready[fsm.TP{Topic: topic.ID}] = true })
			r.Settle()
			if s := r.Members[lead.ID%3+1].Cluster.Status(); s.NotReady != 1 || s.Healthy == written {
				t.Errorf("with records: %v; %d not ready, problems %q", written, s.NotReady, s.Problems())
			}
		})
	}
}
