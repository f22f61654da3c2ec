package clientview_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

// replaceNode3 gives up the machine of node 3, and returns when its successor is awaited.
func replaceNode3(r *clustertest.Rig) {
	one := r.Members[1]
	r.Stop(3)
	r.Settle()
	if _, err := one.Cluster.RemoveNode(r.Ctx(), 3, true); err != nil {
		r.T.Fatal(err)
	}
	r.Holds(one, fsm.CatalogGroup, "an awaited node", func(g *fsm.Group) bool { return g.Catalog.Nodes[3].State == fsm.NodeAwaited })
	r.Settle()
}

func TestReplacedMemberLooksLikeABrokerThatIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 1)
		replaceNode3(r)

		v := r.Members[1].Cluster.View()
		p := v.Topics.Named("t").Partitions[0]
		if !slices.Equal(p.Replicas, []int32{1, 2, 3}) || !slices.Equal(p.ISR, []int32{1, 2}) {
			t.Errorf("the replicas are %v, and %v are in sync", p.Replicas, p.ISR)
		}
		if v.MaxReplicas() != 3 || v.Replicas != 3 || len(v.LiveNodes("PLAINTEXT")) != 2 || v.Expected.Nodes != nil {
			t.Errorf("clients see %+v", v)
		}
	})
}

func TestReplacedWitnessStillAllowsThreeReplicas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		r.Create(r.Members[1], "t", 1)
		replaceNode3(r)

		v := r.Members[1].Cluster.View()
		if inSync, all := v.Topics.Named("t").Partitions[0].Copies(); v.MaxReplicas() != 3 || v.Replicas != 3 || inSync != 2 || all != 3 {
			t.Errorf("%d of %d copies are in sync, and clients see %+v", inSync, all, v)
		}
	})
}

// Otherwise the command that adds the node would stop the writes of a topic with min.insync.replicas=3.
func TestNodeThatIsAddedAgainIsNoReplicaYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		one := r.Members[1]
		r.LevelIs(one, fsm.FeatureLevel)
		r.Create(one, "t", 1)
		replaceNode3(r)
		r.Submit(one.Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3})
		r.Submit(one.Node, fsm.CatalogGroup, fsm.KindAddNode, fsm.AddNode{ID: 3, Raft: r.Peers[3]})
		r.Settle()

		if inSync, all := one.Cluster.View().Topics.Named("t").Partitions[0].Copies(); inSync != 2 || all != 2 {
			t.Errorf("%d of %d copies are in sync", inSync, all)
		}
	})
}
