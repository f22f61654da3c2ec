package clientview_test

import (
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// Node 2 follows the partition's leader, node 3, and does not hear the catalog's.
func TestNoFollowerReadWithAnOldCatalog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := ledInTurn(t)
		follower, third := r.Members[2], r.Members[3]
		third.Applier.Edit(func() { third.Applier.Behind = 1 << 20 }) // so that it does not take the catalog over
		for range fitness.FarBehind + 1 {
			r.Produce(r.LeaderOf(0), topic, 0, clustertest.Batch(-1, 0, "x"))
		}

		r.Cut(1, 2)
		r.Sees(follower, "that its catalog is old", func(s *clientview.Published) bool { return s.View.Contact == proxy.CatalogOutOfReach })
		if leader := follower.Node.Group(2).Leader.Get(); leader != 3 {
			t.Fatalf("it follows node %d", leader)
		}
		if follower.Cluster.Follows(topic.At(2)) {
			t.Error("it serves consumers with an old catalog")
		}

		r.Heal()
		r.Until("follower reads", func() bool { return follower.Cluster.Follows(topic.At(2)) })
	})
}

func TestNoFollowerReadAcrossLostOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := ledInTurn(t)
		leader, follower, p := r.Members[1], r.Members[2], topic.At(0)
		sent := func() bool {
			return leader.Cluster.ReadReplicas(clustertest.RackOf(2), []proxy.TopicPartition{p})[0] == 2
		}
		served := func() bool { return sent() && follower.Cluster.Follows(p) }
		r.Produce(leader, topic, 0, clustertest.Batch(-1, 0, "x"))
		r.Until("follower reads", served)

		loss := fsm.Loss{TP: fsm.TP(p), Node: 3, To: 1}
		r.Submit(leader.Node, fsm.CatalogGroup, fsm.KindAcceptLoss, loss)
		r.Submit(leader.Node, fsm.CatalogGroup, fsm.KindLoseOffsets, loss)
		r.Holds(follower, fsm.CatalogGroup, "the loss", func(g *fsm.Group) bool { return len(g.Catalog.Lost) == 1 })
		if sent() || follower.Cluster.Follows(p) {
			t.Error("a follower serves a partition in which it may have records that were given up")
		}

		r.Submit(leader.Node, 0, fsm.KindLogStart, fsm.LogStart{TP: loss.TP, Offset: loss.To})
		r.Until("follower reads above the loss", served)
	})
}
