package clientview_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func listed(v *proxy.View) (ids []int32) {
	for _, n := range v.Nodes {
		if n.Alive {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// ledInTurn returns a rig in which node p+1 leads partition p of topic t.
func ledInTurn(t *testing.T) (*clustertest.Rig, *proxy.Topic) {
	r := clustertest.Linked(t, func(c *clustertest.Config) { c.RebalanceDelay = 100 * time.Millisecond })
	topic := r.Create(r.Members[1], "t", 3)
	for _, m := range r.Members {
		r.Sees(m, "the preferred leaders", func(s *clientview.Published) bool { return slices.Equal(told(s), []int32{1, 2, 3}) })
	}
	return r, topic
}

func told(s *clientview.Published) []int32 {
	return []int32{clustertest.Leads(s, "t", 0), clustertest.Leads(s, "t", 1), clustertest.Leads(s, "t", 2)}
}

// A node that hears no majority sends clients to the other members, and tells operators the truth. It stays in the list, because
// clients must still know it if the others are lost and it is recovered.
func TestCutOffNodePointsToTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := ledInTurn(t)
		m := r.Members[1]
		r.Cut(1, 2, 3)
		r.Sees(m, "that it is cut off", func(s *clientview.Published) bool {
			return s.View.Contact == proxy.CutOff && slices.Equal(s.Leaders, []int32{-1, -1, -1})
		})
		s, _ := m.Cluster.Published()
		v := s.View
		if !slices.Equal(listed(v), []int32{1, 2, 3}) || !v.Nodes[0].Bypassed || v.Controller < 2 || v.Coordinator != -1 || v.CatalogReady {
			t.Errorf("it lists %v: %+v", listed(v), *v)
		}
		if p := v.Topics.Named("t").Partitions; !slices.Equal(told(s), []int32{-1, 2, 3}) || !slices.Equal(p[1].ISR, []int32{2, 3}) {
			t.Errorf("clients are told %+v", p)
		}
		if m.Cluster.Follows(topic.At(1)) {
			t.Error("it serves consumers from a log that no longer grows")
		}
		if st := m.Cluster.Status(); st.NotReady != 3 || st.Groups[1].Leader != 0 || st.Nodes[1].Alive {
			t.Errorf("its status has what it only remembers: %+v", st)
		}
		r.Sees(r.Members[2], "the majority", func(s *clientview.Published) bool {
			return s.View.Contact == proxy.InTouch && slices.Equal(listed(s.View), []int32{2, 3}) && slices.Min(told(s)) > 1
		})
		r.Heal()
		r.Sees(m, "the whole cluster", func(s *clientview.Published) bool { return s.View.CatalogReady && len(listed(s.View)) == 3 })
	})
}

// If the others have stopped, the last node names no dead leader.
func TestLastNodeListsItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		for _, id := range []int32{2, 3} {
			r.Members[id].Cluster.AnnounceStop()
			r.Until("the announcement of a stop", func() bool {
				a := r.Members[1].Cluster.Announcements()[id]
				return a != nil && a.Stopping
			})
		}
		r.Stop(2, 3)
		r.Sees(r.Members[1], "all members, and no leader", func(s *clientview.Published) bool {
			return s.View.Contact == proxy.CutOff && len(listed(s.View)) == 3 && slices.Max(told(s)) == -1 && !s.View.Nodes[0].Bypassed
		})
	})
}

// Two nodes that cannot reach each other learn of each other through the third. Its broker is
// far behind here, so it takes nothing over.
func TestCutLinkIsBridged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic := ledInTurn(t)
		third := r.Members[3]
		third.Applier.Edit(func() { third.Applier.Behind = 1 << 20 })
		for g := range uint32(2) {
			for range fitness.FarBehind + 1 {
				r.Produce(r.LeaderOf(g), topic, int32(g), clustertest.Batch(-1, 0, "x"))
			}
		}
		r.Cut(1, 2)
		for id, other := range map[int32]int32{1: 2, 2: 1} {
			m, g := r.Members[id], uint32(other-1) // the group that the other leads
			r.Until("the other's leadership, through node 3", func() bool {
				s, _ := m.Cluster.Published()
				leader, unheard := s.Leaders[g], m.Cluster.Announcements()[other] == nil
				if !unheard || slices.Min(told(s)) < 1 || len(listed(s.View)) != 3 {
					return false
				}
				return leader == other && m.Node.Group(g).Leader.Get() == 0 && !m.Cluster.Follows(topic.At(int32(g))) &&
					slices.Equal(s.View.Topics.Named("t").Partitions[g].ISR, []int32{other, 3})
			})
		}
		r.Sees(r.Members[2], "the coordinator, and that its catalog is old", func(s *clientview.Published) bool {
			v := s.View
			return v.Coordinator == 1 && v.Controller == 1 && v.Contact == proxy.CatalogOutOfReach && !v.CatalogReady
		})
		r.Reports(third, "the link", func(s status.Cluster) bool {
			return slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, "node 1 does not hear node 2") })
		})
	})
}

// A node that takes no connections hears the others in their responses.
func TestNodeThatNobodyCanDial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := ledInTurn(t)
		r.CutFrom(2, 1)
		r.CutFrom(3, 1)
		m := r.Members[1]
		r.Until("the others, in their responses", func() bool {
			s, _ := m.Cluster.Published()
			return len(m.Cluster.Announcements()) == 1 && len(listed(s.View)) == 3 && slices.Min(told(s)) > 0 && s.View.Contact != proxy.CutOff
		})
	})
}

// The leader of a new partition's group is about to lead it while its broker creates it. A
// partition with records that is in trouble is not worth a wait.
func TestAboutToLead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		m, p := r.LeaderOf(0), topic.At(0)
		ready := func(is bool) { m.Applier.Edit(func() { m.Applier.Unready[fsm.TP(p)] = !is }) }
		r.Sees(m, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named("t") != nil })
		ready(false)
		if !m.Cluster.AboutToLead(p) || r.Members[m.ID%3+1].Cluster.AboutToLead(p) {
			t.Error("the leader, and no other node, is about to lead a new partition")
		}
		ready(true)
		r.Produce(m, topic, 0, clustertest.Batch(-1, 0, "x"))
		if !m.Cluster.AboutToLead(p) {
			t.Error("a ready partition is denied until the next view")
		}
		ready(false)
		if m.Cluster.AboutToLead(p) {
			t.Error("clients wait for a partition in trouble")
		}
	})
}
