package clientview_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// showLeader checks whom every node names for partition 0 of t, which nobody serves. Only that node lets requests wait.
func showLeader(r *clustertest.Rig, when string, want int32) {
	r.T.Helper()
	r.Settle()

	for _, m := range r.Members {
		topic := m.Cluster.View().Topics.Named("t")
		p := topic.Partitions[0]
		if p.Leader != -1 || p.ShownLeader() != want || want > 0 && !slices.Contains(p.ISR, want) {
			r.T.Errorf("%s: node %d has %+v, want leader %d", when, m.ID, p, want)
		}
		if waits := m.Cluster.AboutToLead(topic.At(0)); waits != (m.ID == want) {
			r.T.Errorf("%s: requests wait at node %d: %v", when, m.ID, waits)
		}
	}
}

func TestNewPartitionShowsItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for _, m := range r.Members {
			m.Applier.Edit(func() { m.Applier.Unready[fsm.TP{Topic: 1}] = true })
		}
		if err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "t", Partitions: 1, Replicas: 1}); err != nil {
			t.Fatal(err)
		}
		showLeader(r, "while the brokers create it", r.LeaderOf(0).ID)

		r.Stop(r.LeaderOf(0).ID)
		showLeader(r, "after a failover", r.LeaderOf(0).ID)

		damaged := []apply.PartitionStatus{{Topic: "t", TopicID: 1, State: replicastate.Quarantined, Since: time.Now()}}
		for _, m := range r.Members {
			m.Applier.Edit(func() { m.Applier.Trouble[0] = damaged })
		}
		showLeader(r, "in quarantine", -1)

		for _, m := range r.Members {
			m.Applier.Edit(func() { m.Applier.Stuck = map[uint32]uint64{0: 0} })
		}
		showLeader(r, "in quarantine, on brokers that are behind", -1)
	})
}

func TestUnservedPartitionWithRecordsShowsNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		r.Settle()

		m := r.LeaderOf(0)
		r.Produce(m, topic, 0, clustertest.Batch(-1, -1, "x"))
		m.Applier.Edit(func() { m.Applier.Unready[fsm.TP{Topic: topic.ID}] = true })
		showLeader(r, "with a record", -1)
	})
}
