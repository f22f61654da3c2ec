package raftnode

import (
	"testing"
	"time"

	"lockstep/fsm"
)

// checkClock holds the replicated clock to real time, when a record that was sent at sent is acknowledged.
// The clock counts from a moment that may only move forward, when time is lost. A record's entry brings
// the clock at least to the time of sending, so that moment is not before sent minus the clock.
func (w *simWorld) checkClock(n *Node, sent time.Time) {
	var clock time.Duration
	n.Group(1).Read(func(g *fsm.Group) { clock = time.Duration(g.ClockMs) * time.Millisecond })
	w.mu.Lock()
	gained := time.Until(w.clockZero.Add(clock))
	if zero := sent.Add(-clock); zero.After(w.clockZero) {
		w.clockZero = zero
	}
	w.mu.Unlock()
	if gained > time.Millisecond { // steps are whole milliseconds
		w.faultf("the replicated clock of node %d has gained %s on real time", n.cfg.NodeID, gained)
	}
}

// Leadership goes round among nodes that stay up, with and without a witness.
func TestClockKeepsTimeWhileLeadersChange(t *testing.T) {
	if testing.Short() {
		t.Skip("long: takes seconds of CPU to simulate")
	}

	t.Parallel()
	for _, witness := range []int32{0, 3} {
		plan := &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, Pause: 50, Witness: witness}
		for turn := range 10 {
			plan.Events = append(plan.Events, simEvent{At: time.Duration(1+turn) * time.Second, Kind: simStands, Node: int32(1 + turn%3)})
		}
		if faults, _ := simulate(t, plan); len(faults) > 0 {
			t.Errorf("witness %d: %d faults, first: %s", witness, len(faults), faults[0])
		}
	}
}
