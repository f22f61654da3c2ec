package monitor

import (
	"testing"
	"time"

	"lockstep/internal/replica/apply"
)

// A broker that is up but does not accept a topic, or hangs while a lane connects, has no complete
// copy. That only counts some time after the broker came up and the lane began.
func TestBrokerWithoutTopicIsIncomplete(t *testing.T) {
	long, short := time.Now().Add(-time.Hour), time.Now()
	for _, tt := range []struct {
		up            bool
		since, opened time.Time
		want          int
	}{{true, long, long, 1}, {true, short, long, 0}, {true, long, short, 0}, {false, long, long, 0}} {
		for _, state := range []apply.State{apply.StateOpening, apply.StateConnecting} {
			var rep GroupReport
			rep.addOffline([]apply.PartitionStatus{{Topic: "orders_eu", State: string(state), Reason: "why", Since: tt.opened}}, BrokerReport{Up: tt.up, Since: tt.since})
			if rep.Incomplete != tt.want || (rep.Stuck == "orders_eu/0: why") != (tt.want > 0) {
				t.Errorf("%s, %+v: %d incomplete, stuck is %q", state, tt, rep.Incomplete, rep.Stuck)
			}
		}
	}
}

// Only a partition that lacks a complete copy for long counts as incomplete.
func TestIncompleteStates(t *testing.T) {
	for state, want := range map[apply.State]int{apply.StateQuarantined: 1, apply.StateRebuilding: 1, apply.StateCopying: 1, apply.StateConnecting: 0} {
		var rep GroupReport
		rep.addOffline([]apply.PartitionStatus{{Topic: "t", State: string(state), Reason: "other bytes", Since: time.Now()}}, BrokerReport{Up: true})
		if rep.Incomplete != want || len(rep.Offline) != 1 {
			t.Errorf("%s: %+v", state, rep)
		}
	}
}
