package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

const defaultRebalanceDelay = 10 * time.Second

// withDisks returns a running cluster with a topic, whose nodes report the paces that the test sets, by id.
func withDisks(t *testing.T) (*clustertest.Rig, *[4]watch.Value[diskguard.Pace]) {
	t.Helper()
	disks := new([4]watch.Value[diskguard.Pace])
	r := clustertest.Running(t, func(c *clustertest.Config) {
		c.RebalanceDelay, c.Machine.DiskPace = defaultRebalanceDelay, disks[c.Self].Get
	})
	r.Create(r.Members[1], "t", 3)
	return r, disks
}

func catalogLeader(r *clustertest.Rig) int32 { return r.Members[2].Node.Catalog().Leader.Get() }

// shows reports whether status shows people a finding about node 1.
func shows(s *status.Cluster, kind finding.Kind) bool {
	return slices.ContainsFunc(s.Shown(), func(f finding.Finding) bool { return f.Kind == kind && f.Node == 1 })
}

func TestASlowDiskLeadsOnlyAmongSlowOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, disks := withDisks(t)
		two := r.Members[2]
		syncs := func(lasts time.Duration, all ...time.Duration) (changes int) {
			for i, took := range all {
				disks[i+1].Set(diskguard.Pace{Usual: took * time.Millisecond})
			}
			before := len(two.Node.LeaderChanges())
			watch.Pause(t.Context(), lasts)
			return len(two.Node.LeaderChanges()) - before
		}

		if changes := syncs(6*time.Second, 300, 250, 200); changes != 0 {
			t.Errorf("all are slow: %d changes", changes)
		}
		if changes := syncs(30*time.Second, 300, 1, 1); changes != 1 || catalogLeader(r) == 1 {
			t.Fatalf("one is slow: %+v", two.Node.LeaderChanges())
		}
		if last := two.Node.LeaderChanges()[0]; !last.Unplanned || !strings.Contains(last.Why, "the disk of node 1 was slow: a write took") {
			t.Errorf("the change is %+v", last)
		}
		if s := two.Cluster.Status(); !s.Healthy || len(s.Shown()) != 1 || !shows(&s, finding.DiskSlow) {
			t.Errorf("status shows %+v", s.Shown())
		}

		syncs(12*time.Second, 1, 1, 1)
		if catalogLeader(r) != 1 {
			t.Error("the disk is fast again, and its node does not lead")
		}
	})
}

func TestStatusBlamesTheDiskAndNotTheBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, disks := withDisks(t)
		r.Settle()
		one := r.Members[1]
		topic := one.Cluster.View().Topics.Named("t")
		group := clustertest.TopicGroup(topic, 1)
		at := one.Node.Group(group).Log().Applied().Get()

		disks[1].Set(diskguard.Pace{Waiting: 4 * time.Second})
		one.Applier.Edit(func() { one.Applier.Stuck = map[uint32]uint64{group: at} })
		if result := r.Produce(r.LeaderOf(group), topic, 1, clustertest.Batch(-1, 0, "late")); result.Code != 0 {
			t.Fatalf("produce: %+v", result)
		}
		watch.Pause(t.Context(), 6*time.Second)

		s := r.Members[2].Cluster.Status()
		if s.Healthy || len(s.Shown()) != 1 || !shows(&s, finding.DiskStalls) || strings.Contains(strings.Join(s.Problems(), " "), "broker of node 1") {
			t.Errorf("status shows %+v, of %q", s.Shown(), s.Problems())
		}
	})
}

// The node forgets everything at each crash.
func TestANodeThatKeepsFailingBacksOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := withDisks(t)
		for crash, leads := range []bool{true, false, false} {
			r.Stop(1)
			watch.Pause(t.Context(), 3*time.Second)
			r.Start(1)
			watch.Pause(t.Context(), defaultRebalanceDelay+2*time.Second)

			s := r.Members[1].Cluster.Status()
			if catalogLeader(r) == 1 != leads || shows(&s, finding.KeepsFailing) == leads || !s.Healthy {
				t.Fatalf("after crash %d node %d leads, and status shows %+v", crash+1, catalogLeader(r), s.Shown())
			}
			if r.Members[2].Cluster.Announcements()[1].Replica(0).BackingOff == leads {
				t.Errorf("after crash %d an older leader would decide otherwise", crash+1)
			}
		}

		// A back-off keeps no group from a node that alone can serve it.
		for _, id := range []int32{2, 3} {
			r.Members[id].Broker.Set(announce.BrokerReport{Since: time.Now()})
		}
		watch.Pause(t.Context(), 3*time.Second)
		if s, _ := r.Members[1].Cluster.Published(); !slices.Equal(s.Leaders, []int32{1, 1, 1}) {
			t.Errorf("only node 1 has a broker, and the leaders are %v", s.Leaders)
		}
	})
}

func TestWhichLossesCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := withDisks(t)
		losses := func() (all []int) {
			watch.Pause(t.Context(), 3*time.Second)
			for _, n := range r.Members[3].Cluster.Status().Nodes {
				all = append(all, n.Losses.Count)
			}
			return all
		}

		if err := r.Members[3].Cluster.Transfer(r.Ctx(), 2, 2); err != nil {
			t.Fatal(err)
		}
		r.Members[1].Cluster.TransferAllLeadership(r.Ctx())
		r.Stop(1)
		r.Start(1)
		if got := losses(); !slices.Equal(got, []int{0, 0, 0}) {
			t.Errorf("after a transfer and a stop: %v", got)
		}

		r.Members[2].Broker.Set(announce.BrokerReport{Since: time.Now()})
		if got := losses(); !slices.Equal(got, []int{0, 1, 0}) {
			t.Errorf("after the crash of a broker whose node led several groups: %v", got)
		}
	})
}
