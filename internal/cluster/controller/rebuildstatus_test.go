package controller_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
)

// Each node's status shows of every other node whether it is up, and what it rebuilds.
func TestStatusTellsOfOtherNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := damagedRig(t, nil, nil)
		asked, other := r.Members[1], r.Members[3]
		r.Reports(asked, "node 3 with its rebuild", func(s status.Cluster) bool {
			n := s.Nodes[2]
			return n.State == status.NodeUp && n.Silent >= 0 && n.Silent < 1500*time.Millisecond &&
				len(n.Rebuilds) == 1 && n.Rebuilds[0].Stage == announce.StageRequest && len(s.Rebuilds) == 0
		})
		r.Stop(other.ID)
		r.Reports(asked, "node 3 not up", func(s status.Cluster) bool {
			n := s.Nodes[2]
			return (n.State == status.NodeSuspect || n.State == status.NodeDown) && n.Silent > 1500*time.Millisecond && len(n.Rebuilds) == 0
		})
		r.Reports(asked, "a leader's reason", func(s status.Cluster) bool {
			return slices.ContainsFunc(s.LeaderChanges, func(l raftnode.LeaderChange) bool { return l.From == other.ID && l.To != 0 && l.Why != "" })
		})
		r.Start(other.ID)
		r.Reports(asked, "node 3 up again", func(s status.Cluster) bool { return s.Nodes[2].State == status.NodeUp })
	})
}
