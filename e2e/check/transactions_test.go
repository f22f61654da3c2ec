package check

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// deeds is a history of transactions on two partitions. A record's number is 10 times its partition,
// plus its offset.
type deeds struct{ story }

func at(kind Kind, by string, n int) Event {
	return Event{Kind: kind, By: by, Topic: topic, Partition: int32(n / 10), Offset: int64(n % 10), Producer: "p", Seq: n}
}

func (s *deeds) write(by string, records ...int) { s.writeKey(by, "", records...) }

func (s *deeds) writeKey(by, key string, records ...int) {
	for _, n := range records {
		e := at(Write, by, n)
		e.Key = key
		s.add(e, at(Written, by, n))
	}
}

func (s *deeds) say(by string, kinds ...Kind) {
	for _, kind := range kinds {
		s.add(Event{Kind: kind, By: by})
	}
}

func (s *deeds) give(by string, records ...int) {
	for _, n := range records {
		s.add(at(Given, by, n))
	}
}

// last is a broker's copy in the end. Both partitions end at 9.
func (s *deeds) last(by string, records ...int) {
	s.give(by, records...)
	s.ends(by, 0, 9, 9)
	s.ends(by, 1, 9, 9)
}

func (s *deeds) ends(by string, partition int32, stable, end int64) {
	s.add(Event{Kind: Covered, By: by, Topic: topic, Partition: partition, Offset: stable, Reading: &Reading{End: end}})
}

func (s *deeds) both(records ...int) {
	s.last("one", records...)
	s.last("two", records...)
}

// copies has a transaction copy record 0 as record n.
func (s *deeds) copies(by string, n int, kinds ...Kind) {
	s.add(at(Copy, by, 0))
	s.write(by, n)
	s.say(by, kinds...)
}

func (s *deeds) position(offset int64) { s.add(Event{Kind: Position, Topic: topic, Offset: offset}) }

// plantedInTransactions follow a committed transaction "a" with records 0 and 10, and an open one,
// "b", with 2 and 12.
var plantedInTransactions = []struct {
	name, kinds string
	do          func(s *deeds)
}{
	{"committed", "", func(s *deeds) { s.say("b", Commit, Committed); s.both(0, 10, 2, 12) }},
	{"aborted", "", func(s *deeds) { s.say("b", Aborted); s.both(0, 10) }},
	{"never ended by its producer", "", func(s *deeds) { s.both(0, 10) }},
	{"unknown: all", "", func(s *deeds) { s.say("b", Commit); s.both(0, 10, 2, 12) }},
	{"unknown: nothing", "", func(s *deeds) { s.say("b", Commit); s.both(0, 10) }},
	{"unknown: one partition", "torn", func(s *deeds) { s.say("b", Commit); s.both(0, 10, 2) }},
	{"unknown: one broker", "torn", func(s *deeds) { s.say("b", Commit); s.last("one", 0, 10, 2, 12); s.last("two", 0, 10) }},
	{"unknown: read, and gone later", "torn", func(s *deeds) { s.say("b", Commit); s.give("reader", 2); s.both(0, 10) }},
	{"read before the commit is answered", "", func(s *deeds) {
		s.say("b", Commit)
		s.give("reader", 0, 2)
		s.say("b", Committed)
		s.both(0, 10, 2, 12)
	}},
	{"read before the commit is requested", "aborted-read", func(s *deeds) {
		s.give("reader", 0, 2)
		s.say("b", Commit, Committed)
		s.both(0, 10, 2, 12)
	}},
	{"aborted, and read", "aborted-read", func(s *deeds) { s.say("b", Aborted); s.give("reader", 0, 2); s.both(0, 10) }},
	{"read, and then refused", "aborted-read", func(s *deeds) { s.say("b", Commit); s.give("reader", 2); s.say("b", Aborted); s.both(0, 10) }},
	{"aborted, and shown by one broker", "aborted-read", func(s *deeds) { s.say("b", Aborted); s.last("one", 0, 10); s.last("two", 0, 10, 12) }},
	{"a fenced producer commits", "zombie", func(s *deeds) { s.say("b", Aborted, Commit, Committed); s.both(0, 10) }},
	{"committed, and missing everywhere", "lost", func(s *deeds) { s.say("b", Commit, Committed); s.both(0, 10) }},
	{"committed, and missing on one broker", "lost", func(s *deeds) { s.last("one", 0, 10); s.last("two", 0) }},
	{"a reader passes over a committed record", "lost", func(s *deeds) { s.add(at(Covered, "reader", 1)); s.both(0, 10) }},
	{"a reader stops before it", "", func(s *deeds) { s.add(at(Covered, "reader", 0)); s.both(0, 10) }},
	{"left open", "left-open", func(s *deeds) { s.both(0, 10); s.ends("two", 1, 2, 9) }},
	{"one broker has a marker twice", "different", func(s *deeds) { s.both(0, 10); s.ends("two", 1, 10, 10) }},
	{"a late batch stands twice", "duplicate", func(s *deeds) {
		again := at(Given, "one", 0)
		again.Offset = 5
		s.add(again)
		s.both(0, 10)
	}},
	{"two records at one offset", "inconsistent", func(s *deeds) {
		other := at(Written, "b", 4)
		other.Offset = 0
		s.add(at(Write, "b", 4), other)
		s.both(0, 10)
	}},
	{"a record that nobody sent", "foreign", func(s *deeds) { s.both(0, 10, 7) }},
	{"replaced by a committed record", "", func(s *deeds) {
		s.writeKey("b", "k", 3, 4)
		s.say("b", Commit, Committed)
		s.last("one", 0, 10, 2, 12, 3, 4)
		s.last("two", 0, 10, 2, 12, 4)
	}},
	{"replaced by an aborted record", "lost", func(s *deeds) {
		s.writeKey("b", "k", 3)
		s.say("b", Commit, Committed)
		s.writeKey("c", "k", 5)
		s.say("c", Aborted)
		s.both(0, 10, 2, 12)
	}},
	{"copied once", "", func(s *deeds) { s.copies("c", 14, Commit, Committed); s.position(1); s.both(0, 10, 14) }},
	{"not copied yet", "", func(s *deeds) { s.copies("c", 14, Commit); s.position(0); s.both(0, 10) }},
	{"copied again after an abort", "", func(s *deeds) {
		s.copies("c", 14, Aborted)
		s.copies("d", 16, Commit)
		s.position(1)
		s.both(0, 10, 16)
	}},
	{"copied again after a commit", "copied-twice", func(s *deeds) {
		s.copies("c", 14, Commit)
		s.copies("d", 16, Commit, Committed)
		s.position(1)
		s.both(0, 10, 14, 16)
	}},
	{"a copy without its offset", "torn", func(s *deeds) { s.copies("c", 14, Commit, Committed); s.position(0); s.both(0, 10, 14) }},
	{"an offset without its copy", "torn", func(s *deeds) { s.copies("c", 14, Commit); s.position(1); s.both(0, 10) }},
	{"a copier gets an aborted record", "aborted-read", func(s *deeds) { s.say("b", Aborted); s.add(at(Copy, "c", 2)); s.both(0, 10) }},
}

func twoTransactions() *deeds {
	s := new(deeds)
	s.write("a", 0, 10)
	s.say("a", Commit, Committed)
	s.write("b", 2, 12)
	return s
}

func (s *deeds) judge(need Transactions) Report {
	c := New(Need{Transactions: need})
	for _, e := range s.rows {
		c.Add(e)
	}
	return c.Finish()
}

func TestPlantedInTransactions(t *testing.T) {
	for _, p := range plantedInTransactions {
		s := twoTransactions()
		p.do(s)
		r := s.judge(Transactions{})
		if got := slices.Sorted(maps.Keys(r.ByKind)); strings.Join(got, " ") != p.kinds || len(r.Doubts) > 0 {
			t.Errorf("%s: want %q\n%s", p.name, p.kinds, r.String())
		}
	}
}

// TestTransactionsMustHaveHappened: every count is taken, and each that is too low makes a doubt.
func TestTransactionsMustHaveHappened(t *testing.T) {
	s := twoTransactions()
	s.add(Event{Kind: Aborted, By: "b", Text: Fenced}, Event{Kind: Aborted, By: "gone", Text: Abandoned})
	s.add(Event{Kind: Late, By: "b", Text: LateEnd}, Event{Kind: Late, By: "b", Text: LateProduce})
	s.writeKey("c", "k", 15, 16)
	s.copies("c", 17, Commit)
	leader, follower := at(Given, "leader", 0), at(Given, "follower", 0)
	leader.Node, leader.Leading, follower.Node = 1, true, 2
	s.add(leader, follower)
	s.both(0, 10, 16, 17)
	want := Transactions{Committed: 1, Aborted: 2, Unknown: 1, Fenced: 1, Abandoned: 1, Copied: 1, LateEnds: 1, LateProduces: 1,
		FromLeaders: 1, FromFollowers: 1, Compacted: 1, Finals: 4}
	if r := s.judge(want); r.Verdict() != Pass || r.Counts.Transactions != want {
		t.Errorf("want a pass with %s\n%s", want, r.String())
	}
	if r := new(deeds).judge(want); r.Verdict() != Unknown || len(r.Doubts) != len(want.figures()) {
		t.Errorf("a run without transactions:\n%s", r.String())
	}
}
