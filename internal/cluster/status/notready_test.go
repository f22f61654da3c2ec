package status_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// awaitReason waits until a node names this reason, or none if want is empty.
func awaitReason(r *clustertest.Rig, m *clustertest.Member, want string) {
	r.T.Helper()
	var err error
	if !r.Poll(func() bool {
		s := m.Cluster.NotReadyReasons()
		err = errors.Join(s.Votes, s.Peers, s.Replicas, s.Lag)
		return want == "" && err == nil || want != "" && err != nil && strings.Contains(err.Error(), want)
	}) {
		r.T.Fatalf("node %d falls short by %v, want %q", m.ID, err, want)
	}
}

// A replaced node serves clients long before another node may be stopped.
func TestReplacedNodeCannotStandInYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		awaitReason(r, r.Members[3], "")
		r.Stop(3)
		if err := os.RemoveAll(r.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		r.Settle()
		if _, err := r.Members[1].Cluster.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		awaitReason(r, r.Members[1], "") // the others are not to blame

		m := r.Join(3, r.NewNode(3))
		m.Applier.Edit(func() {
			m.Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "t", Partition: 2, State: replicastate.Copying}}
		})
		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			t.Fatal(err)
		}
		awaitReason(r, m, "node 3 is joining")
		awaitReason(r, m, "partition t/2 is copying")
		m.Applier.Edit(func() { clear(m.Applier.Trouble) })
		awaitReason(r, m, "")
	})
}

func TestLaggingNodeCannotStandIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		lead := r.LeaderOf(group)
		m := r.Members[lead.ID%3+1]
		m.Applier.Edit(func() { m.Applier.Stuck = map[uint32]uint64{group: 0} })
		awaitReason(r, m, "its broker lags") // by a few entries, for long
		for range fitness.FarBehind + 1 {
			r.Until("an entry", func() bool {
				_, err := lead.Node.Submit(r.Ctx(), group, fsm.Control(fsm.KindConfig, fsm.Config{CatalogIndex: 1 << 20, Topic: topic.ID, Name: "t", Revision: 1}))
				return err == nil
			})
		}
		awaitReason(r, m, "its broker is ")
		m.Applier.Edit(func() { m.Applier.Stuck = nil })
		awaitReason(r, m, "")
	})
}

// A peer still dials the node's old address. Without the third node the two might not work together.
func TestUnreachedNodeCannotStandIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		r.CutFrom(1, 3)
		awaitReason(r, r.Members[3], "node 1 is up, but cannot reach this node")
		r.CutFrom(2, 3)
		awaitReason(r, r.Members[3], "follows no leader")
		r.Heal()
		awaitReason(r, r.Members[3], "")
	})
}
