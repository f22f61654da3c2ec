package controller_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// Node 2 leads Raft group 1, and no longer hears the catalog's leader. Its catalog still has a topic that the group has closed.
func TestStaleCatalogReportsNoMissingPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		topic := r.Create(r.Members[1], "t", clustertest.Groups)
		r.Settle()
		r.Cut(1, 2)
		r.Submit(r.Members[3].Node, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: topic.ID})
		closing := fsm.Close{CatalogIndex: r.Members[1].Node.Catalog().Log().Applied().Get(), Topic: topic.ID, Name: "t"}
		r.Submit(r.Members[3].Node, 1, fsm.KindClose, closing)

		for range 100 {
			watch.Pause(t.Context(), 200*time.Millisecond)
			wantNoMissingPartitions(r)
		}
	})
}

func TestCreationAndDeletionReportNoMissingPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for n, began := 0, time.Now(); time.Since(began) < 10*time.Second; n++ {
			topic := r.Create(r.Members[2], fmt.Sprint("t", n), clustertest.Groups)
			wantNoMissingPartitions(r)
			if err := r.Members[2].Cluster.DeleteTopic(r.Ctx(), topic); err != nil {
				t.Fatal(err)
			}
			wantNoMissingPartitions(r)
		}
	})
}

func wantNoMissingPartitions(r *clustertest.Rig) {
	r.T.Helper()
	for _, m := range r.Members {
		if found := m.Cluster.MissingPartitionFindings(); len(found) > 0 {
			r.T.Fatalf("node %d reports %v", m.ID, found)
		}
	}
}
