package requests_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// Topics and partitions are created although no broker has them yet, and get their leaders later.
func TestCreationDoesNotWaitForBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := clustertest.ForeignRig(t)
		for _, m := range r.Members {
			m.Applier.Edit(func() {
				for p := range int32(700) {
					m.Applier.Unready[fsm.TP{Topic: 1, Partition: p}] = true
					m.Applier.Unready[fsm.TP{Topic: 2, Partition: p}] = true
				}
			})
		}
		via := r.Members[1]
		if err := errors.Join(
			via.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "large", Partitions: 600}),
			via.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "small", Partitions: 1}),
			via.Cluster.CreatePartitions(r.Ctx(), "large", 700),
		); err != nil {
			t.Fatal(err)
		}
		for _, m := range r.Members {
			r.Sees(m, "partitions without leaders", func(s *clientview.Published) bool {
				_, code := s.View.Serves("large", 699)
				return clustertest.Leads(s, "large", 699) == -1 && clustertest.Leads(s, "small", 0) == -1 && code == kerr.NotLeaderForPartition.Code
			})
		}
		for _, m := range r.Members {
			m.Applier.Edit(func() { clear(m.Applier.Unready) })
		}
		r.Sees(via, "leaders", func(s *clientview.Published) bool { return clustertest.Leads(s, "large", 699) > 0 })
	})
}
