package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// If only the link between two nodes is cut, the third takes every group and keeps it, so that
// all three have every entry and topics can be created. Afterwards the groups go back.
func TestLeadersGoWhereAllReachThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Millisecond })
		r.Create(r.Members[1], "before", 3)
		// One way is enough.
		r.CutFrom(1, 2)
		cut := time.Now()
		atThird := func(s *clientview.Published) bool {
			return slices.Equal(s.Leaders, []int32{3, 3, 3}) && s.View.CatalogReady
		}
		for _, m := range r.Members {
			r.Sees(m, "node 3 as the leader of all groups", atThird)
		}
		third := r.Members[3]
		for _, m := range r.Members {
			r.Create(m, "at-"+clustertest.RackOf(m.ID), 3)
		}
		watch.Pause(r.Ctx(), time.Second) // some rounds of the balancer
		for _, change := range third.Node.LeaderChanges() {
			if change.From == 3 && strings.Contains(change.Why, "preferred") && change.At.After(cut.Add(3*time.Second)) {
				t.Errorf("a group went back while the link was cut: %+v", change)
			}
		}
		r.Heal()
		r.Sees(third, "the preferred leaders", func(s *clientview.Published) bool { return slices.Equal(s.Leaders, []int32{1, 2, 3}) })
	})
}
