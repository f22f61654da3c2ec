package monitor_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/testkit/clustertest"
	"lockstep/transport"
)

// If two nodes have one broker, the status of the third says so.
func TestStatusNamesNodesWithOneBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for _, id := range []int32{2, 3} {
			a := r.Members[id].Applier
			a.Edit(func() { a.Bound = []topics.Bound{{ID: 1, Name: "orders", UUID: "aa"}} })
		}
		r.Reports(r.Members[1], "the shared broker", func(s status.Cluster) bool {
			return !s.Healthy && strings.Contains(strings.Join(s.Problems(), "\n"), "nodes 2 and 3 have the same broker")
		})
	})
}

// If two processes announce themselves as one node, it gets no Raft stream, and status says why.
func TestNodeThatRunsTwiceIsKeptOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[1]
		a := r.Members[3].Cluster.FirstAnnouncement()
		from := transport.Hello{NodeID: 3, Incarnation: a.Incarnation, FeatureLevel: fsm.FeatureLevel}
		for range 5 {
			a.Number++
			for _, a.Process = range []string{"a", "b"} {
				raw, err := json.Marshal(a)
				if err == nil {
					_, err = m.Cluster.HandleAnnouncement(r.Ctx(), from, raw)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		const want = "two processes run as node 3"
		if err := m.Node.Admit(from, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("a Raft stream of node 3: %v", err)
		}
		r.Reports(m, "node 3 twice", func(s status.Cluster) bool { return !s.Healthy && strings.Contains(s.Nodes[2].Problem, want) })
	})
}
