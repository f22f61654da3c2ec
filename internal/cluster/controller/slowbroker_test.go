package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// A leader whose broker lacks a single entry for long hands over, and status says why. It leads
// again when the broker has caught up.
func TestSlowBrokerHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Second })
		topic := r.Create(r.Members[1], "t", 1)
		group := clustertest.TopicGroup(topic, 0)
		slow, other := r.Members[int32(group)+1], r.Members[int32(group+1)%3+1]
		at := slow.Node.Group(group).Log().Applied().Get()
		slow.Applier.Edit(func() { slow.Applier.Stuck = map[uint32]uint64{group: at} })
		r.Produce(slow, topic, 0, clustertest.Batch(-1, 0, "late"))
		r.Sees(other, "another leader", func(s *clientview.Published) bool { return s.Leaders[group] > 0 && s.Leaders[group] != slow.ID })
		r.Reports(other, "the slow broker", func(s status.Cluster) bool {
			return !s.Healthy && s.Groups[group].Members[slow.ID-1].Slow && slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, "is slow") })
		})
		r.Until("it may give up entries", func() bool { return slow.Cluster.LagsAsFollower(group) })
		slow.Applier.Edit(func() { slow.Applier.Stuck = nil })
		r.Sees(other, "the preferred leader", func(s *clientview.Published) bool { return s.Leaders[group] == slow.ID })
		r.Reports(other, "health", func(s status.Cluster) bool { return s.Healthy })
	})
}

// Leadership goes away from a slow broker only to a much faster one, and back only to a current one.
func TestTransferTargetByLag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Minute })
		m := r.Members[1]
		m.Cluster.Close()
		said := make(announcements)
		m.Cluster.BalanceBy(said)
		type report = announce.GroupReport
		lags := func(now, peak float64, slow bool) report {
			return report{LagSeconds: now, Pace: announce.PaceReport{Peak: peak, Slow: slow}}
		}
		slowBy := func(s float64) report { return lags(s, s, true) }
		backingOff := report{Pace: announce.PaceReport{BackingOff: true}}
		recentlyLate := report{Pace: announce.PaceReport{RecentlyLate: true}}
		ahead := slowBy(1)
		ahead.Pace.AppliedBefore = 1 << 40
		long := time.Now().Add(-time.Hour)
		for _, c := range []struct {
			name             string
			group            uint32 // node 1 is the preferred leader of group 0, node 2 of group 1
			self, two, three report
			want             int32
		}{
			{"slow here", 0, slowBy(1), slowBy(1), report{}, 3},
			{"late once", 0, lags(2, 2, false), report{}, report{}, 0},
			{"was slow, has caught up", 0, lags(0, 5, true), report{}, report{}, 0},
			{"all are slow", 0, slowBy(38), slowBy(20), slowBy(12), 0},
			{"all are slow, others between two requests", 0, slowBy(1), lags(0, .6, true), lags(0, .6, false), 0},
			{"all are overloaded, and late in turn", 0, slowBy(3), recentlyLate, recentlyLate, 0},
			{"others were late, but here it is worse", 0, slowBy(38), recentlyLate, slowBy(38), 2},
			{"others are far less slow", 0, slowBy(38), slowBy(2), slowBy(1), 3},
			{"others were slow when they led", 0, slowBy(2), backingOff, backingOff, 0},
			{"one was, but here it is worse", 0, slowBy(38), backingOff, slowBy(38), 2},
			{"others lack partitions", 0, slowBy(2), report{Table: tableWith(replicastate.Copying, 1)}, report{Table: tableWith(replicastate.Copying, 1)}, 0},
			{"others lack the Raft log", 0, ahead, report{}, report{}, 0},
			{"home is current", 1, report{}, report{}, report{}, 2},
			{"home is few entries and 16 s behind, an older build", 1, report{}, lags(16, 0, false), report{}, 0},
			{"home was behind a moment ago", 1, report{}, lags(0, .7, false), report{}, 0},
			{"home is slow", 1, report{}, lags(0, 0, true), report{}, 0},
			{"home lacks the Raft log", 1, report{Pace: announce.PaceReport{AppliedBefore: 1 << 40}}, report{}, report{}, 0},
			{"home rests", 1, report{}, backingOff, report{}, 0},
		} {
			g := m.Node.Group(c.group)
			for i, rep := range []report{c.self, c.two, c.three} {
				rep.Role, rep.AppliedIndex, rep.BrokerIndex = "follower", g.Log().Applied().Get(), g.Log().Applied().Get()
				said[int32(i)+1] = &announce.Announcement{Broker: announce.BrokerReport{Up: true}, Groups: []report{rep, rep, rep}}
			}
			if to, why := m.Cluster.TransferTarget(g, &raftnode.Leadership{Since: long}, map[int32]time.Time{1: long, 2: long, 3: long}); to != c.want {
				t.Errorf("%s: to node %d (%s), want %d", c.name, to, why, c.want)
			}
		}
	})
}
