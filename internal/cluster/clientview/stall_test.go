package clientview_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
)

// Every node names the stalled leader, and sends clients to its successor.
func TestStalledLeaderIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, nil)
		r.Start(1, 2, 3)
		old := r.Members[2]
		r.Sees(old, "the preferred leader", func(s *clientview.Published) bool { return s.Leaders[1] == old.ID })
		r.Reports(old, "health", func(s status.Cluster) bool { return s.Healthy })
		snapshot, end := io.Pipe() // Raft's main loop reads it itself
		defer func() { _ = end.CloseWithError(io.ErrClosedPipe) }()
		go func() { _ = old.Node.Group(1).Raft().Restore(&raft.SnapshotMeta{Version: 1}, snapshot, 0) }()
		for _, m := range r.Members {
			r.Sees(m, "another leader", func(s *clientview.Published) bool { return s.Leaders[1] > 0 && s.Leaders[1] != old.ID })
			r.Reports(m, "the cause", func(s status.Cluster) bool {
				return strings.Contains(s.Nodes[old.ID-1].Problem, "Raft group 1 has stood still") &&
					!slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, "network") })
			})
		}
		_ = end.CloseWithError(io.ErrClosedPipe)
		r.Reports(old, "health again", func(s status.Cluster) bool { return s.Healthy })
	})
}
