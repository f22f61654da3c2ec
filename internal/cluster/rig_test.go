package cluster_test

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/clustertest"
	"lockstep/internal/coordinator"
	"lockstep/internal/view"
	"lockstep/proxy"
)

func commitOf(group string, epoch int64, topic *proxy.Topic, offset int64) proxy.OffsetCommit {
	return proxy.OffsetCommit{Group: group, Epoch: epoch, Member: true, RetentionMs: -1,
		Offsets: []proxy.OffsetToCommit{{Topic: topic.ID, Partition: 0, Offset: offset, Metadata: "m"}}}
}

func commitAt(r *clustertest.Rig, m *clustertest.Member, c proxy.OffsetCommit) int16 {
	r.T.Helper()
	done := make(chan []int16, 1)
	m.Cluster.CommitOffsets(c, func(codes []int16) { done <- codes })
	select {
	case codes := <-done:
		return codes[0]
	case <-r.Ctx().Done():
		r.T.Fatal("a commit was never answered")
		return 0
	}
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
	leader := r.LeaderOf(fsm.CatalogGroup)
	for _, m := range r.Members {
		r.Sees(m, "the catalog's leader coordinate", func(s *view.Published) bool {
			return s.View.CatalogCoordinates && s.View.Coordinator("billing") == leader.ID
		})
	}
	var c *coordinator.Coordinator
	r.Until("the catalog's leader has a coordinator", func() bool { // it starts a moment after the leadership
		c = leader.Cluster.GroupCoordinator()
		return c != nil
	})
	return leader, c
}
