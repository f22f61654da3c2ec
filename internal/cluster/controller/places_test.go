package controller_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
)

// A group moves from node to node, and back, with its records. Clients of every node see where
// it is. Nodes without the group serve nothing of it, and count as healthy.
func TestPlaceAGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const group, part = 1, 1
		r := clustertest.Running(t, func(c *clustertest.Config) { c.Auto.ReplicationFactor = 1 })
		topic := r.Create(r.Members[1], "t", 3)
		r.Sees(r.Members[2], "the topic, led at home", func(s *clientview.Published) bool { return clustertest.Leads(s, "t", part) == 2 })
		if a := r.Produce(r.Members[2], topic, part, clustertest.Batch(-1, 0, "v")); a.Code != 0 {
			t.Fatalf("before: %+v", a)
		}
		end := int64(1)
		for _, to := range []int32{3, 1, 2, 3} {
			moveGroup(r, r.Members[2], group, to)
			for _, m := range r.Members {
				r.Sees(m, "the partition where it went, and nowhere else", func(s *clientview.Published) bool {
					p := s.View.Topics.Named("t").Partitions[part]
					return p.Leader == to && slices.Equal(p.Replicas, []int32{to}) && slices.Equal(p.ISR, []int32{to})
				})
				other := m.Cluster.View().Topics.Named("t").Partitions[0]
				if !slices.Equal(other.Replicas, []int32{1, 2, 3}) {
					t.Errorf("a partition of the catalog's group is on %v", other.Replicas)
				}
				if away := m.Cluster.Away(m.Node.Group(group)); away != (m.ID != to) {
					t.Errorf("node %d is away from a group of node %d: %v", m.ID, to, away)
				}
				r.Reports(m, "a healthy cluster", func(s status.Cluster) bool {
					return s.Healthy && len(s.Groups[group].Members) == 1 && slices.Equal(s.Groups[group].Placed, []int32{to})
				})
				if m.ID == to {
					continue
				}
				if a := r.Produce(m, topic, part, clustertest.Batch(-1, 0, "v")); a.Code != kerr.NotLeaderForPartition.Code {
					t.Errorf("node %d does not hold the partition and answers %+v", m.ID, a)
				}
			}
			if a := r.Produce(r.Members[to], topic, part, clustertest.Batch(-1, 0, "v")); a.Code != 0 || a.BaseOffset != end {
				t.Errorf("on node %d: %+v, want offset %d", to, a, end)
			}
			end++
		}
		// A new topic is not placed in the catalog's group. The catalog's leader opens it although
		// it does not hold the topic's groups.
		r.Create(r.Members[1], "u", 2)
		r.Members[1].Node.Catalog().Read(func(g *fsm.Group) {
			if groups := g.Catalog.TopicByName("u").Groups; slices.Contains(groups, fsm.CatalogGroup) {
				t.Errorf("the new topic is in groups %v", groups)
			}
		})
	})
}
