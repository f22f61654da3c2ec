package adopt_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/testkit/clustertest"
)

// An open transaction is aborted only on request, and only in the copies that are adopted.
func TestOpenTransactionIsAnObstacle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, held := clustertest.ForeignRig(t)
		for id, hash := range map[int32]uint64{1: 78, 2: 77, 3: 77} {
			held[id].Put("old", 5, hash)
			held[id].Transactions, held[id].Open = true, "producer 9 has an open transaction"
		}
		held[3].TakenID = 30
		m := r.Members[1]
		if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old", AbortOpen: true}); !errors.Is(err, adopt.ErrConflict) {
			t.Errorf("in a conflict: %v", err)
		}
		_, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old", From: 2})
		if !errors.Is(err, adopt.ErrNotAdoptable) || !strings.Contains(err.Error(), "node 2 producer 9 has an open transaction") || !strings.Contains(err.Error(), "--abort-open") {
			t.Errorf("without --abort-open: %v", err)
		}
		got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old", From: 2, AbortOpen: true})
		if err != nil || !slices.Equal(got.AbortedOn, []int32{2, 3}) || !slices.Equal(got.Sources, []int32{2, 3}) || got.Offsets != 6 || held[1].Open == "" {
			t.Fatalf("with --abort-open: %+v, %v", got, err)
		}
		if got.TopicID <= 30 {
			t.Errorf("it has topic id %d, and a broker knows appliers up to id 30", got.TopicID)
		}
		r.Holds(m, 0, "that its hash begins at the end", func(g *fsm.Group) bool { return g.Catalog.TopicByName("old").Adopted.Unhashed(0) == 6 })
	})
}
