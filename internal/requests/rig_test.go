package requests_test

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func offsetOf(topic *proxy.Topic, offset int64) consumers.OffsetToCommit {
	return consumers.OffsetToCommit{TP: fsm.TP{Topic: topic.ID}, Offset: offset, Metadata: "m"}
}

// committedAt returns the offsets that a node reads for a consumer group.
func committedAt(r *clustertest.Rig, m *clustertest.Member, group string) string {
	r.T.Helper()
	got, err := m.Cluster.Committed(r.Ctx(), []string{group})
	if err != nil {
		r.T.Fatalf("node %d: %v", m.ID, err)
	}
	return fmt.Sprint(got[group])
}

// awaitCoordinator waits until every node shows the catalog's leader as coordinator, and returns it.
func awaitCoordinator(r *clustertest.Rig) (*clustertest.Member, *coordinator.Coordinator) {
	r.T.Helper()
	leader, c := r.Coordinator()
	for _, m := range r.Members {
		r.Sees(m, "the catalog's leader coordinate", func(s *clientview.Published) bool { return s.View.Coordinator == leader.ID })
	}
	return leader, c
}
