package controller

import (
	"testing"

	"lockstep/internal/cluster/fitness"
)

// Under load a broker never has everything. It has caught up if it has what was applied at
// first, and is nearly up to date.
func TestABusyBrokerGetsThere(t *testing.T) {
	t.Parallel()
	s := reconciledIndexes{marks: make(map[learner]uint64)}
	for i, step := range []struct {
		incarnation     string
		broker, applied uint64
		want            bool
	}{
		{"a", 10, 100, false}, // first call: it must reach 100
		{"a", 99, 103, false},
		{"a", 101, 200, false}, // reached, but it has fallen behind since
		{"a", 190, 210, true},
		{"a", 200, 220, true},  // it stays ready while it waits for another learner
		{"b", 221, 230, false}, // another incarnation
		{"b", 229, 240, false},
		{"b", 230, 250, true},
		{"c", 0, 7, false}, // quiet group: a few entries from the start
		{"c", 7, 7, true},
	} {
		if got := s.hasCaughtUp(1, step.incarnation, fitness.Replica{Role: "follower", Broker: step.broker}, fitness.Leader{Applied: step.applied}); got != step.want {
			t.Errorf("step %d: %+v", i, step)
		}
	}

	s.resetTargets(1)
	if s.hasCaughtUp(1, "c", fitness.Replica{Role: "follower", Broker: 7}, fitness.Leader{Applied: 9}) {
		t.Error("a mark outlives a change of the configuration")
	}
}
