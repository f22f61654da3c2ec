package controller

import (
	"testing"
	"time"

	"lockstep/fsm"
)

// A suspension of this process adds at most one step to a member's silence. An announcement
// that any node hears ends it, and so does a change of the catalog's leader.
func TestSilenceIsCounted(t *testing.T) {
	t.Parallel()
	nodes := map[int32]*fsm.CatalogNode{1: {ID: 1}, 2: {ID: 2}, 3: {ID: 3}, 4: {ID: 4, State: fsm.NodeJoining}, 5: {ID: 5, State: fsm.NodeGone}}
	at := time.Now()
	r := newReaper(3 * time.Second)
	look := func(later time.Duration, want int32, heard ...int32) {
		t.Helper()
		at = at.Add(later)
		set := map[int32]bool{1: true}
		for _, id := range heard {
			set[id] = true
		}
		if got := r.count(at, nodes, set); got != want {
			t.Errorf("the dead is %d, want %d: %v", got, want, r.downtime)
		}
	}
	look(0, 0, 2)
	look(time.Second, 0, 2)
	look(time.Hour, 0, 2) // suspended: counts as one second
	look(500*time.Millisecond, 0, 2)
	look(500*time.Millisecond, 3, 2)
	look(time.Second, 3) // node 2 was silent for a shorter time
	look(time.Second, 0, 2, 3)
	for range 2 {
		look(time.Second, 0, 2)
	}
	r.reset()
	for range 3 {
		look(time.Second, 0, 2)
	}
	look(time.Second, 3, 2)
	nodes[3] = &fsm.CatalogNode{ID: 3, State: fsm.NodeLeaving}
	look(time.Second, 0, 2)
	nodes[3] = &fsm.CatalogNode{ID: 3}
	look(time.Second, 0, 2)
}
