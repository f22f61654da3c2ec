package clientview_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// If a node's broker is down, clients of every node no longer see that node, and it is not the
// controller. If no broker is up, clients see all nodes.
func TestNodeWithoutBrokerIsNotShown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		shows := func(what string, want ...int32) {
			t.Helper()
			for _, m := range r.Members {
				r.Sees(m, what, func(s *clientview.Published) bool {
					var alive []int32
					for _, n := range s.View.Nodes {
						if n.Alive {
							alive = append(alive, n.ID)
						}
					}
					return slices.Equal(alive, want) && slices.Contains(want, s.View.Controller) && s.View.Topics.Named("t") != nil
				})
			}
		}
		shows("three brokers", 1, 2, 3)
		up := r.Members[1].Broker.Get()
		r.Members[1].Broker.Set(announce.BrokerReport{Error: "gone"})
		shows("the two others", 2, 3)
		if v := r.Members[2].Cluster.View(); len(v.Nodes) != 3 || !slices.ContainsFunc(v.Topics.Named("t").Partitions, func(p proxy.Partition) bool { return len(p.Replicas) == 3 }) {
			t.Errorf("its replicas are not shown: %+v", v)
		}
		r.Members[2].Broker.Set(announce.BrokerReport{Error: "gone"})
		r.Members[3].Broker.Set(announce.BrokerReport{Error: "gone"})
		shows("all nodes", 1, 2, 3)
		for _, m := range r.Members {
			m.Broker.Set(up)
		}
		shows("three brokers", 1, 2, 3)
	})
}
