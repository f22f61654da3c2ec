package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// drainedNode2 returns a cluster in which node 2 has handed over group 1. The other groups have stayed.
func drainedNode2(t *testing.T) *clustertest.Rig {
	r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Second })
	r.Create(r.Members[1], "t", 3)
	r.LevelIs(r.Members[3], fsm.FeatureLevel)
	r.Settle() // a node that has not heard each leader yet vouches for no replica
	if warnings, err := r.Members[3].Cluster.Drain(r.Ctx(), 2, true); err != nil || warnings != nil {
		t.Fatal(warnings, err)
	}
	r.Sees(r.Members[1], "that node 2 leads nothing", withoutNode2)
	return r
}

func withoutNode2(s *clientview.Published) bool {
	return s.Leaders[0] == 1 && s.Leaders[1] > 0 && s.Leaders[1] != 2 && s.Leaders[2] == 3
}

func TestDrainedNodeLeadsNothingAcrossARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := drainedNode2(t)
		m := r.Members[1]
		r.Stop(2)
		r.Start(2)
		r.Reports(m, "health", func(s status.Cluster) bool { return s.Healthy })
		term := m.Cluster.Status().Groups[1].Term
		watch.Pause(t.Context(), 4*time.Second) // a preferred leader has its group again by then
		st := m.Cluster.Status()
		if s, _ := m.Cluster.Published(); !withoutNode2(s) || st.Groups[1].Term != term {
			t.Errorf("the leaders are %v, and the term went from %d to %d", s.Leaders, term, st.Groups[1].Term)
		}
		if !st.Healthy || !st.Nodes[1].Drained || !m.Cluster.Members()[1].Drained || !strings.Contains(strings.Join(st.Warnings(), ""), "lockstep undrain 2") {
			t.Errorf("status: %+v", st)
		}
		if err := m.Cluster.Transfer(r.Ctx(), 1, 2); err == nil || !strings.Contains(err.Error(), "lockstep undrain 2") {
			t.Errorf("a transfer to the drained node: %v", err)
		}
		if _, err := m.Cluster.Drain(r.Ctx(), 2, false); err != nil {
			t.Fatal(err)
		}
		r.Sees(m, "the preferred leaders", func(s *clientview.Published) bool { return slices.Equal(s.Leaders, []int32{1, 2, 3}) })
	})
}

// Serving clients comes before an operator's wish.
func TestDrainedNodeLeadsWhileNoOtherCan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := drainedNode2(t)
		m := r.Members[2]
		for _, id := range []int32{1, 3} {
			r.Members[id].Broker.Set(announce.BrokerReport{Since: time.Now(), Error: "connection refused"})
		}
		r.Sees(m, "that it leads all", func(s *clientview.Published) bool { return slices.Equal(s.Leaders, []int32{2, 2, 2}) })
		if warnings, err := m.Cluster.Drain(r.Ctx(), 2, true); err != nil || len(warnings) != 2 || !strings.Contains(warnings[0], "node 1 has no broker") {
			t.Errorf("%q, %v", warnings, err)
		}
		r.Members[3].Broker.Set(announce.BrokerReport{Up: true, Since: time.Now()})
		r.Sees(m, "that node 3 leads all", func(s *clientview.Published) bool { return slices.Equal(s.Leaders, []int32{3, 3, 3}) })
	})
}
