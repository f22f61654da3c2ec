package fitness

import (
	"testing"
	"time"
)

// A leader that must copy a partition serves it to nobody, so it cannot wait for a quiet moment.
func TestCompleteReplicaTakesOverABusyGroup(t *testing.T) {
	l := Leader{Applied: 9000, Incomplete: 1, AppliedBefore: 7000}
	for r, want := range map[Replica]int32{{Broker: 8500}: 2, {Broker: 6999}: 0, {Broker: 8500, Lag: Late}: 0} {
		r.Role = "follower"
		c := Candidate{ID: 2, Node: &Node{BrokerUp: true}, Replica: r, UpSince: start.Add(-time.Hour)}
		if got := Successor(MoreCompleteReplicas, l, []Candidate{c}, start); got != want {
			t.Errorf("%+v: node %d takes over, want %d", r, got, want)
		}
	}
}
