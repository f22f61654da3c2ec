package admin

import (
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// The metric also counts the quarantined partitions that an announcement has no room for.
func TestEveryQuarantineIsCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[1]
		many := make([]apply.PartitionStatus, 100)
		for i := range many {
			many[i] = apply.PartitionStatus{TopicID: 1000, Partition: int32(i), State: replicastate.Quarantined}
		}
		m.Applier.Edit(func() { m.Applier.Trouble[1] = many })
		got := make(map[string]float64)
		r.Reports(m, "quarantined partitions", func(s status.Cluster) bool {
			for _, own := range s.Groups[1].Members {
				if own.Node == m.ID {
					collectMember(func(name string, v float64, _ ...string) { got[name] = v }, &own, "1")
				}
			}
			return got["partitions_quarantined"] > 0
		})
		if n := got["partitions_quarantined"]; int(n) != len(many) {
			t.Errorf("%v of %d partitions are counted", n, len(many))
		}
	})
}
