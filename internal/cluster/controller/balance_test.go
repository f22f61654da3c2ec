package controller_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// A leader whose broker is down hands over to a healthy node. The preferred leader gets the
// group back when it has been healthy for long enough.
func TestLeadershipFollowsTheBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Second })
		r.Create(r.Members[1], "t", 3)
		sick := r.Members[2] // preferred leader of group 1
		away := time.Now()
		sick.Broker.Set(announce.BrokerReport{Up: false, Since: away, Error: "connection refused"})
		for _, m := range r.Members {
			r.Sees(m, "another leader of group 1", func(s *clientview.Published) bool {
				return s.Leaders[1] > 0 && s.Leaders[1] != 2 && s.Leaders[0] == 1 && s.Leaders[2] == 3
			})
			r.Reports(m, "the broker that is away", func(s status.Cluster) bool { return s.Nodes[1].Broker.State == "down" && !s.Healthy })
		}
		if took := time.Since(away); took < 100*time.Millisecond {
			t.Errorf("handed over after %s: a broker may be away for unreachable_after", took)
		}
		back := time.Now()
		sick.Broker.Set(announce.BrokerReport{Up: true, Since: back})
		for _, m := range r.Members {
			r.Sees(m, "group 1 at home", func(s *clientview.Published) bool { return s.Leaders[1] == 2 })
		}
		if took := time.Since(back); took < time.Second {
			t.Errorf("home again after %s: the delay is a second", took)
		}
	})
}

// If all brokers are down, no leader hands over.
// Without an operator's transfer, a group that has no partitions returns to its preferred leader at once.
func TestOperatorsTransferOfAnEmptyGroupLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Minute })
		m := r.Members[1]
		<-time.After(5 * time.Second) // in simulated time, until the leaders have settled
		if err := m.Cluster.Transfer(r.Ctx(), 0, 2); err != nil {
			t.Fatal(err)
		}

		<-time.After(5 * time.Second)
		if leader := m.Node.Catalog().Leader.Get(); leader != 2 {
			t.Errorf("node %d leads, long before the delay is over", leader)
		}
	})
}

func TestNoTransferWithoutAHealthyNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		long := time.Now().Add(-time.Hour)
		for _, m := range r.Members {
			m.Broker.Set(announce.BrokerReport{Up: false, Since: long})
		}
		for _, m := range r.Members {
			r.Reports(m, "three dead brokers", func(s status.Cluster) bool {
				for _, n := range s.Nodes {
					if n.Broker.State != "down" {
						return false
					}
				}
				return true
			})
		}
		for _, m := range r.Members {
			for _, g := range m.Node.Groups() {
				l := g.Leading.Get()
				if l == nil {
					continue
				}
				if to, why := m.Cluster.TransferTarget(g, l, map[int32]time.Time{1: long, 2: long, 3: long}); to != 0 {
					t.Errorf("group %d would go from node %d to %d: %s", g.ID, m.ID, to, why)
				}
			}
		}
	})
}

// announcements are the test's own, in place of a monitor.Monitor.
type announcements map[int32]*announce.Announcement

func (a announcements) Announcements() map[int32]*announce.Announcement { return a }
func (a announcements) LastKnown(id int32) *announce.Announcement       { return a[id] }
func (a announcements) Known() map[int32]*announce.Announcement         { return a }
func (announcements) Published() (*clientview.Published, <-chan struct{}) {
	return new(clientview.Published), nil
}

func (a announcements) Announce()                             {}
func (a announcements) AnnounceStop()                         {}
func (a announcements) GroupOf(uint64, int32) *raftnode.Group { return nil }
func (a announcements) Away(*raftnode.Group) bool             { return false }
func (a announcements) LastReplicas() []announce.LastReplica  { return nil }

// A leader hands over to the node that the announcements show as the better one, and to no other.
func TestTransferTarget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Minute })
		r.Create(r.Members[1], "t", 3) // leaders of empty groups would move at once
		m := r.Members[1]
		g := m.Node.Group(0)
		c := m.Cluster
		c.Close()
		said := make(announcements)
		c.BalanceBy(said)
		say := func(id int32, edit func(*announce.Announcement, *announce.GroupReport)) {
			a := &announce.Announcement{Node: id, Broker: announce.BrokerReport{Up: true}}
			for i := range uint32(clustertest.Groups) {
				a.Groups = append(a.Groups, announce.GroupReport{Group: i, Role: "follower", BrokerIndex: g.Log().Applied().Get(),
					Table: tableWith(replicastate.Ready, 0)})
			}
			if edit != nil {
				edit(a, &a.Groups[0])
			}
			said[id] = a
		}
		missing := func(n int) func(*announce.Announcement, *announce.GroupReport) {
			return func(_ *announce.Announcement, rep *announce.GroupReport) {
				for i := range n {
					rep.Table = tableWith(replicastate.Quarantined, i+1)
					rep.Reasons = append(rep.Reasons, apply.PartitionStatus{Topic: "t", Partition: int32(i), State: replicastate.Quarantined, Reason: "other bytes"})
				}
			}
		}
		quarantines := missing(1)
		copies := func(_ *announce.Announcement, rep *announce.GroupReport) {
			rep.Table = tableWith(replicastate.Copying, 1)
		}
		attaches := func(_ *announce.Announcement, rep *announce.GroupReport) {
			rep.Table = tableWith(replicastate.Connecting, 1)
		}
		lags := func(_ *announce.Announcement, rep *announce.GroupReport) { rep.BrokerIndex = 0 }
		long := time.Now().Add(-time.Hour)
		l := &raftnode.Leadership{Term: 1, Since: long}
		well := map[int32]time.Time{1: long, 2: long, 3: long}
		down := announce.BrokerReport{Up: false, Since: long}
		up := announce.BrokerReport{Up: true, Since: long}

		for _, tc := range []struct {
			name     string
			own      announce.BrokerReport
			self     func(*announce.Announcement, *announce.GroupReport)
			two      func(*announce.Announcement, *announce.GroupReport)
			three    func(*announce.Announcement, *announce.GroupReport)
			want     int32
			wellOnly map[int32]time.Time
		}{
			{"all is well at home", up, nil, nil, nil, 0, well},
			{"own broker just gone", announce.BrokerReport{Up: false, Since: time.Now().Add(time.Minute)}, nil, nil, nil, 0, well},
			{"own broker gone", down, nil, lags, nil, 3, well},
			{"own broker gone, 3 quarantines", down, nil, lags, quarantines, 2, well},
			{"own broker gone, others stop", down, nil, func(a *announce.Announcement, _ *announce.GroupReport) { a.Stopping = true },
				func(a *announce.Announcement, _ *announce.GroupReport) { a.Problem = "wiped" }, 0, well},
			{"quarantine here", up, quarantines, nil, quarantines, 2, well},
			{"quarantine everywhere", up, quarantines, quarantines, quarantines, 0, well},
			{"quarantine here, others lag", up, quarantines, lags, lags, 0, well},
			{"quarantine here, the other just came", up, quarantines, nil, lags, 0, map[int32]time.Time{2: time.Now().Add(time.Minute)}},
			{"two here, one there", up, missing(2), quarantines, missing(3), 2, well},
			{"one here, two there", up, quarantines, missing(2), missing(2), 0, well},
			{"copying here", up, copies, nil, quarantines, 2, well},
			{"attaching here", up, attaches, nil, nil, 0, well},
			{"others are not in the group", down, nil, func(_ *announce.Announcement, rep *announce.GroupReport) { rep.Role = "none" },
				func(_ *announce.Announcement, rep *announce.GroupReport) { rep.Role = "candidate" }, 0, well},
		} {
			// Otherwise a broker without any entry would count as caught up.
			for g.Log().Applied().Get() <= fitness.FarBehind {
				r.Submit(m.Node, 0, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
			}
			say(1, tc.self)
			say(2, tc.two)
			say(3, tc.three)
			m.Broker.Set(tc.own)
			if to, why := c.TransferTarget(g, l, tc.wellOnly); to != tc.want {
				t.Errorf("%s: to node %d (%s), want %d", tc.name, to, why, tc.want)
			}
		}

		// Now the preferred leader is another node: that of group 1 is node 2.
		m.Broker.Set(up)
		g = m.Node.Group(1)
		for holds := false; !holds; { // this node may get the partition later than the others
			_, changed := g.PartitionsChanged().Changed()
			g.Read(func(s *fsm.Group) { holds = len(s.Partitions) > 0 })
			if holds {
				break
			}
			select {
			case <-changed:
			case <-r.Ctx().Done():
				t.Fatal("group 1 has no partition")
			}
		}
		say(2, nil)
		for _, tc := range []struct {
			name  string
			since time.Time // start of the leadership
			well  map[int32]time.Time
			want  int32
		}{
			{"home is well for long", long, well, 2},
			{"home is well since just now", long, map[int32]time.Time{2: time.Now()}, 0},
			{"home is not well", long, nil, 0},
			{"in office since just now", time.Now(), well, 0},
		} {
			if to, _ := c.TransferTarget(g, &raftnode.Leadership{Term: 1, Since: tc.since}, tc.well); to != tc.want {
				t.Errorf("%s: to node %d, want %d", tc.name, to, tc.want)
			}
		}
		say(2, func(a *announce.Announcement, _ *announce.GroupReport) { quarantines(a, &a.Groups[1]) })
		if to, _ := c.TransferTarget(g, &raftnode.Leadership{Term: 1, Since: long}, well); to != 0 {
			t.Errorf("home lacks a partition, and is given the group")
		}
	})
}

// When TransferAllLeadership returns, the stopping node leads nothing, and clients see other leaders.
func TestHandOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		m := r.Members[3]
		m.Cluster.TransferAllLeadership(r.Ctx())
		for _, g := range m.Node.Groups() {
			if g.Leading.Get() != nil {
				t.Errorf("group %d is still led by the node that stops", g.ID)
			}
		}
		for _, o := range []*clustertest.Member{r.Members[1], r.Members[2]} {
			r.Sees(o, "leaders elsewhere", func(s *clientview.Published) bool {
				return s.Leaders[2] > 0 && s.Leaders[2] != 3 && !s.View.Nodes[2].Alive
			})
		}
		r.Stop(3)
	})
}

// A transfer that was under way when the node began to stop can arrive afterwards. The node passes that leadership on,
// because clients would otherwise wait until it has stopped and the group has elected a leader.
func TestStoppingNodePassesOnALateLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Hour })
		r.Create(r.Members[1], "t", 3) // leaders of empty groups would move at once
		r.Members[3].Cluster.TransferAllLeadership(r.Ctx())

		g := r.LeaderOf(1).Node.Groups()[1]
		lateTerm := g.Leading.Get().Term + 1
		if err := g.Transfer(r.Ctx(), 3, "decided before the stop"); err != nil {
			t.Fatal(err)
		}

		transferred := time.Now()
		leadsAfterwards := func(id int32) bool {
			l := r.Members[id].Node.Groups()[1].Leading.Get()
			return l != nil && l.Term > lateTerm
		}
		r.Until("another leader", func() bool { return leadsAfterwards(1) || leadsAfterwards(2) })
		if kept := time.Since(transferred); kept > time.Second {
			t.Errorf("the stopping node led the group for %s", kept)
		}
	})
}
