package clientview_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// suspendable starts a cluster with one partition. suspend makes its leader's clock jump, as after a pause of its machine.
func suspendable(t *testing.T) (r *clustertest.Rig, topic *proxy.Topic, lead *clustertest.Member, suspend func()) {
	var slept [4]atomic.Int64
	r = clustertest.Running(t, func(cfg *clustertest.Config) {
		d := &slept[cfg.Self]
		cfg.Machine.Clock = func() time.Time { return time.Now().Add(time.Duration(d.Load())) }
		cfg.Lease = 8 * time.Second // a loaded machine is no suspension
	})
	topic = r.Create(r.Members[1], "t", 1)
	lead = r.LeaderOf(clustertest.TopicGroup(topic, 0))
	return r, topic, lead, func() { slept[lead.ID].Add(int64(20 * time.Second)) } // with more its clock would count as off
}

// A leader that was suspended does not show itself as leader until a majority has confirmed it.
func TestSuspendedLeaderIsConfirmedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic, lead, suspend := suspendable(t)
		ours := func() bool {
			v := lead.Cluster.View()
			return v.Leads(v.Topics.Named("t"), 0)
		}
		if !ours() {
			t.Fatal("the leader does not name itself")
		}
		index := lead.Node.Group(clustertest.TopicGroup(topic, 0)).Raft().LastIndex()
		suspend()
		if ours() {
			t.Error("it names itself right after it was suspended")
		}
		if _, err := lead.Cluster.EndOffset(r.Ctx(), topic, 0, false); err == nil {
			t.Error("it tells the end of the log right after it was suspended")
		}
		r.Until("the leader is confirmed", ours)
		if now := lead.Node.Group(clustertest.TopicGroup(topic, 0)).Raft().LastIndex(); now <= index {
			t.Errorf("nothing was committed to confirm it: last index %d, before %d", now, index)
		}
	})
}

// Requests wait for the confirmation, which changes nothing else in the view.
func TestConfirmationAfterASuspensionWakesRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _, lead, suspend := suspendable(t)
		<-time.After(time.Minute) // in simulated time, until the view has settled
		suspend()

		ctx, cancel := context.WithTimeout(r.Ctx(), 2*time.Second)
		defer cancel()
		confirmed := func(*proxy.View) bool {
			v := lead.Cluster.View()
			return v.Leads(v.Topics.Named("t"), 0)
		}
		if !watch.Until(ctx, lead.Cluster.Changed, confirmed) {
			t.Error("no change has followed the confirmation")
		}
	})
}

// A short pause in the middle of a request must not fail its remaining partitions, which may be thousands.
func TestDeleteRecordsWaitsForASuspendedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, topic, lead, suspend := suspendable(t)
		suspend()
		if _, err := lead.Cluster.DeleteRecords(r.Ctx(), topic, 0, -1); err != nil {
			t.Fatal(err)
		}
		if v := lead.Cluster.View(); !v.Leads(v.Topics.Named("t"), 0) {
			t.Error("it has deleted records before its leadership was confirmed")
		}
	})
}
