package monitor_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
)

// A node hears itself, also in the first announcement of a process.
func TestANodeHearsItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for _, m := range r.Members {
			m.Cluster.Close()
			if a := m.Cluster.FirstAnnouncement(); !slices.Contains(a.Hears, m.ID) {
				t.Errorf("node %d hears %v, not itself", m.ID, a.Hears)
			}
		}
	})
}

// A node announces the index that its broker has on disk, not the index of its checkpoint.
func TestAnnouncesWhatTheBrokerHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, nil)
		delete(r.Peers, 2)
		delete(r.Peers, 3)
		r.Start(1)
		m := r.Members[1]
		r.Sees(m, "a catalog", func(s *clientview.Published) bool { return s.View.CatalogReady })
		m.Applier.Edit(func() { m.Applier.Durable = 5 })
		g := m.Node.Group(0)
		if got := m.Cluster.OwnGroupReport(g).DurableIndex; got != 5 || g.CheckpointIndex() == 5 {
			t.Errorf("%d is told, the tail is at %d", got, g.CheckpointIndex())
		}
	})
}

// The applier concludes from a leader's applied index that the broker's log is too long, so only the leader of the term may supply it.
func TestOnlyTheLeaderOfTheTermReachesTheApplier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		lead := r.LeaderOf(0)
		m := r.Members[lead.ID%3+1]
		other := m.ID%3 + 1
		term := m.Node.Group(0).Raft().CurrentTerm()
		groups := func(term uint64) []announce.GroupReport {
			return []announce.GroupReport{{Group: 0, Leading: true, Term: term, AppliedIndex: 1 << 40}, {Group: 1}, {Group: 2}}
		}

		for _, a := range []*announce.Announcement{
			{Node: other, Process: "x", Groups: groups(term + 1)},
			{Node: lead.ID, Process: "x", Groups: groups(term - 1)},
		} {
			m.Cluster.NoteLeadersApplied(a)
			m.Applier.Mu.Lock()
			if m.Applier.LeaderApplied[0] == 1<<40 {
				t.Errorf("node %d concludes from node %d in term %d", m.ID, a.Node, a.Groups[0].Term)
			}
			m.Applier.Mu.Unlock()
		}
	})
}

// The leader asks its applier about the partitions that have changed, and not about all.
func TestOneTopicCostsTheLeaderTheSameAtAnySize(t *testing.T) {
	t.Parallel()
	asked := func(partitions int32) (count int) {
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			lead := r.LeaderOf(0)
			r.Create(lead, "large", partitions)
			r.Settle()

			lead.Applier.Edit(func() { lead.Applier.Replica.AskedIfReady = 0 })
			r.Create(lead, "small", 3)
			r.Settle()
			lead.Applier.Edit(func() { count = lead.Applier.Replica.AskedIfReady })
		})
		return count
	}

	if few, many := asked(30), asked(900); few == 0 || many > 2*few {
		t.Errorf("it asks %d times beside 30 partitions, and %d times beside 900", few, many)
	}
}
