package raftcheck

import (
	"reflect"
	"slices"
	"testing"

	"lockstep/internal/testkit/raftwire"
)

func at(index, term uint64) raftwire.Position { return raftwire.Position{Index: index, Term: term} }

func server(node int32) raftwire.Server { return raftwire.Server{Node: node, Incarnation: "first"} }

// after returns entries of the given terms that follow an entry.
func after(previous raftwire.Position, terms ...uint64) (entries []raftwire.Entry) {
	for i, term := range terms {
		entries = append(entries, raftwire.Entry{Position: at(previous.Index+1+uint64(i), term)})
	}
	return entries
}

// send shows the checker an AppendEntries request with entries of the given terms.
func send(c *Checker, leader int32, term uint64, previous raftwire.Position, commit uint64, terms ...uint64) {
	c.Sent(&raftwire.Message{From: server(leader), Kind: raftwire.Entries, Term: term, Previous: previous, Commit: commit, Entries: after(previous, terms...)})
}

func vote(c *Checker, voter raftwire.Server, candidate int32, term uint64) {
	c.Sent(&raftwire.Message{From: voter, To: server(candidate), Kind: raftwire.Vote, Response: true, Term: term, Accepted: true})
}

// Each history follows this one: node 1 leads in term 2, has entries 1 to 3, and has committed entry 2.
func TestHistories(t *testing.T) {
	for name, test := range map[string]struct {
		history func(*Checker)
		want    []Property
	}{
		"a successor replaces an entry that was not committed": {func(c *Checker) {
			send(c, 2, 3, at(2, 2), 3, 3)
			c.Applied(1, at(3, 3), 3)
			c.ReadUnderLease(2, 3)
		}, nil},
		"figure 8 (d): an entry is on a majority, is not committed, and is replaced": {func(c *Checker) {
			c.Stored(5, at(2, 2), after(at(2, 2), 3))
			send(c, 1, 4, at(2, 2), 2, 2)
			send(c, 5, 5, at(2, 2), 4, 3, 5)
		}, nil},
		"two leaders in a term": {func(c *Checker) {
			c.Sent(&raftwire.Message{From: server(2), Kind: raftwire.Heartbeat, Term: 2})
		}, []Property{ElectionSafety}},
		"a leader compacts its log":    {func(c *Checker) { c.DeletedAsLeader(1, 2, 2) }, nil},
		"a leader deletes its log end": {func(c *Checker) { c.DeletedAsLeader(1, 3, 2) }, []Property{LeaderAppendOnly}},
		"a leader overwrites an entry": {func(c *Checker) {
			send(c, 2, 4, at(3, 2), 0)
			send(c, 2, 4, at(2, 2), 0, 4)
		}, []Property{LeaderAppendOnly}},
		"a leader sends its successor's entry": {func(c *Checker) { send(c, 1, 2, at(3, 2), 0, 3) }, []Property{LeaderAppendOnly}},
		"one position has two contents": {func(c *Checker) {
			c.Stored(2, at(2, 2), []raftwire.Entry{{Position: at(3, 2), Checksum: 1}})
		}, []Property{LogMatching}},
		"one entry has two predecessors": {func(c *Checker) { c.Stored(2, at(2, 1), after(at(2, 1), 2)) }, []Property{LogMatching}},
		"a leader's log is too short":    {func(c *Checker) { send(c, 2, 3, at(1, 1), 0, 3) }, []Property{LeaderCompleteness}},
		"a leader's log is long, and has another entry": {func(c *Checker) {
			c.Stored(2, at(1, 1), after(at(1, 1), 1, 1, 3))
		}, []Property{LeaderCompleteness}},
		"an old leader commits what its successor lacks": {func(c *Checker) {
			send(c, 2, 3, at(2, 2), 2, 3)
			send(c, 1, 2, at(3, 2), 3)
		}, []Property{LeaderCompleteness}},
		"a deposed leader applies its own entry": {func(c *Checker) {
			send(c, 2, 3, at(2, 2), 4, 3, 3)
			c.Applied(1, at(3, 2), 3)
		}, []Property{StateMachineSafety}},
		"a snapshot has another entry": {func(c *Checker) {
			c.Sent(&raftwire.Message{From: server(2), Kind: raftwire.Snapshot, Term: 3, Previous: at(2, 3)})
		}, []Property{StateMachineSafety}},
		"a request without entries commits beyond its previous entry": {func(c *Checker) { send(c, 1, 2, at(2, 2), 3) }, []Property{ProvenCommit}},
		"a lease lasts until the successor commits": {func(c *Checker) {
			send(c, 2, 3, at(3, 2), 2, 3)
			c.ReadUnderLease(1, 2)
		}, nil},
		"a lease outlasts the successor's commit": {func(c *Checker) {
			send(c, 2, 3, at(3, 2), 4, 3)
			c.ReadUnderLease(1, 2)
		}, []Property{FreshReads}},
		"a voter repeats its vote, and its replacement starts anew": {func(c *Checker) {
			vote(c, server(3), 2, 3)
			vote(c, server(3), 2, 3)
			c.Started(server(3), 3)
			c.Started(raftwire.Server{Node: 3, Incarnation: "second"}, 0)
		}, nil},
		"two votes in a term": {func(c *Checker) {
			vote(c, server(3), 1, 3)
			vote(c, server(3), 2, 3)
		}, []Property{DurableVotes}},
		"a restart takes a term back": {func(c *Checker) {
			vote(c, server(3), 2, 3)
			c.Started(server(3), 2)
		}, []Property{DurableVotes}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []Property
			c := New(func(p Property, how string) {
				t.Log(how)
				got = append(got, p)
			})
			send(c, 1, 2, at(0, 0), 2, 1, 2, 2)

			test.history(c)
			if !slices.Equal(got, test.want) {
				t.Errorf("it reports %q, want %q", got, test.want)
			}
		})
	}
}

func TestConfigurationCountsUntilItsFateIsKnown(t *testing.T) {
	c := New(func(p Property, how string) { t.Errorf("%s: %s", p, how) })
	expect := func(want ...[]string) {
		t.Helper()
		if got := c.Configurations(); !reflect.DeepEqual(got, want) {
			t.Errorf("the configurations are %v, want %v", got, want)
		}
	}
	one, two, other := []string{"1"}, []string{"1", "2"}, []string{"1", "3"}

	c.Stored(1, at(0, 0), []raftwire.Entry{{Position: at(1, 1), Voters: one}, {Position: at(2, 2)}, {Position: at(3, 2), Voters: two}})
	c.Applied(1, at(2, 2), 2)
	expect(one, two)

	c.Stored(1, at(2, 2), []raftwire.Entry{{Position: at(3, 3)}, {Position: at(4, 3), Voters: other}})
	c.Applied(1, at(3, 3), 3)
	expect(one, other)

	c.Applied(1, at(4, 3), 3)
	expect(other)
}
