package requests_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/apply"
	"lockstep/internal/monitor"
	"lockstep/internal/raftnode"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// If a node has lost its broker and its leadership, clients of committed batches are sent to
// the new leader at once. While it has either, they wait.
func TestStrandedBatchIsSentOn(t *testing.T) {
	t.Parallel()
	const group = 1
	down := monitor.BrokerReport{Error: "connection refused"}
	for _, c := range []struct {
		name        string
		leads, up   bool
		then        func(m *clustertest.Member, g *raftnode.Group)
		waitsBefore bool
	}{
		{"neither is there when it is committed", false, false, func(*clustertest.Member, *raftnode.Group) {}, false},
		{"the broker goes last", false, true, func(m *clustertest.Member, _ *raftnode.Group) { m.Broker.Set(down) }, true},
		{"leadership goes last", true, false, func(_ *clustertest.Member, g *raftnode.Group) { g.Leading.Set(nil) }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := clustertest.NewRig(t, nil)
			m := r.Join(1, r.NewNode(1)) // Raft never runs: the test decides who leads
			m.Applier.Held = true
			if !c.up {
				m.Broker.Set(down)
			}
			g := m.Node.Group(group)
			if c.leads {
				g.Leading.Set(new(raftnode.Leadership))
			}
			got := make(chan proxy.AppendResult, 2)
			m.Cluster.AnswerWhenVisible(g, fsm.TP{Topic: 1}, 7, func(r proxy.AppendResult) { got <- r })
			if c.waitsBefore && len(got) > 0 {
				t.Fatalf("told %+v, with the broker up: %v, leading: %v", <-got, c.up, c.leads)
			}
			m.Cluster.WatchStranded(g)
			c.then(m, g)
			select {
			case told := <-got:
				if told.Code != kerr.NotLeaderForPartition.Code {
					t.Errorf("told %+v, want to look for the leader", told)
				}
			case <-time.After(clustertest.Wait):
				t.Fatal("the client waits for a broker that is gone")
			}
			m.Applier.Release(apply.ErrClosed) // a late answer of the broker
			if len(got) > 0 {
				t.Errorf("told a second time: %+v", <-got)
			}
		})
	}
}
