package status

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/replica/apply/topics"
)

// Two nodes with one broker are distinguished from two brokers with the same topics.
func TestNodesWithOneBroker(t *testing.T) {
	with := func(topics ...topics.Bound) *announce.Announcement {
		return &announce.Announcement{Broker: announce.BrokerReport{Topics: topics}}
	}
	sharedBrokers := func(announced map[int32]*announce.Announcement) []string {
		var s Cluster
		s.addSharedBrokers(announced)
		return s.Problems()
	}

	a, b := topics.Bound{ID: 1, Name: "orders", UUID: "aa"}, topics.Bound{ID: 1, Name: "orders", UUID: "bb"}
	other := topics.Bound{ID: 2, Name: "other", UUID: "cc"}
	if got := sharedBrokers(map[int32]*announce.Announcement{1: with(a), 2: with(b), 3: with()}); len(got) != 0 {
		t.Errorf("three brokers: %q", got)
	}
	if got := sharedBrokers(map[int32]*announce.Announcement{1: with(other, a), 2: with(other, b)}); len(got) != 0 {
		t.Errorf("two brokers that were copied from one disk: %q", got)
	}
	got := sharedBrokers(map[int32]*announce.Announcement{1: with(a), 2: with(b, other), 3: with(other)})
	if len(got) != 1 || !strings.Contains(got[0], "nodes 2 and 3 have the same broker (topic other") {
		t.Errorf("two of three share one: %q", got)
	}
}

// A failed flush is a problem until the next one succeeds, not as long as the process runs.
func TestFailedFlushIsAProblemForAsLongAsItLasts(t *testing.T) {
	t.Parallel()
	var s Cluster
	s.addRecovery(1, &announce.RecoveryReport{FlushErrors: 3})
	if len(s.Problems()) != 0 {
		t.Errorf("flushes go well again, and the problems are %q", s.Problems())
	}
	s.addRecovery(1, &announce.RecoveryReport{FlushErrors: 3, Unflushed: true})
	if len(s.Problems()) != 1 {
		t.Errorf("the newest flush failed, and the problems are %q", s.Problems())
	}
}

// Both run and lack nothing, but their replicas do not count.
func TestStoppingAndExcusedNodesAreProblems(t *testing.T) {
	s := Cluster{Safety: safety.Report{}}
	s.addProblems(&Node{ID: 2, Alive: true, State: NodeStopping, Broker: Broker{State: "up"}})
	s.addSafety(safety.Cluster{Groups: make([]safety.Group, 1), Nodes: []safety.Node{{ID: 1}, {ID: 2}, {ID: 3, Excused: true}, {ID: 4, Witness: true}}}, nil)

	if got := strings.Join(s.Problems(), "; "); !strings.HasPrefix(got, "node 2 is stopping; node 3 is excused") {
		t.Errorf("problems: %q", got)
	}
}

func TestOnlyOverdueEntriesAreALagProblem(t *testing.T) {
	at := func(index uint64) *announce.Announcement {
		return &announce.Announcement{Groups: []announce.GroupReport{{Role: "follower", AppliedIndex: index, BrokerIndex: index, DueIndex: 4000}}}
	}
	g := groupStatus(0, 1, map[int32]*announce.Announcement{1: at(10_000), 2: at(9500), 3: at(3000)})

	var s Cluster
	s.addGroupProblems(&g)
	if got := strings.Join(s.Problems(), "; "); got != "the broker of node 3 lags in Raft group 0" {
		t.Errorf("problems: %q", got)
	}
}
