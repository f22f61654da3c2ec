package clientview_test

import (
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// Every node shows clients the same quorum, and when a dead node was last heard of.
func TestQuorumIsTheCatalogsGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		lead := r.LeaderOf(0)
		for _, m := range r.Members {
			r.Reports(m, "three voters that have everything", func(status.Cluster) bool {
				q := m.Cluster.Quorum()
				return q.Leader == lead.ID && q.Term > 0 && q.Commit > 0 && len(q.Observers) == 0 && votersCaughtUp(q) == 3
			})
		}
		dead := r.Members[lead.ID%3+1]
		r.Stop(dead.ID)
		r.Create(lead, "u", 3)
		r.Reports(lead, "one voter behind", func(status.Cluster) bool {
			q := lead.Cluster.Quorum()
			return len(q.Voters) == 3 && votersCaughtUp(q) == 2 && !q.Voters[dead.ID-1].CaughtUp && !q.Voters[dead.ID-1].LastAnnouncement.IsZero()
		})
	})
}

func votersCaughtUp(q proxy.Quorum) int {
	n := 0
	for _, m := range q.Voters {
		if m.CaughtUp {
			n++
		}
	}
	return n
}
