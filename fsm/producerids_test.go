package fsm

import (
	"math"
	"testing"
	"time"
)

var today = time.Date(2027, 1, 8, 0, 0, 0, 0, time.UTC).UnixMicro()

func catalogAtLevel(t *testing.T, level int) *machine {
	m := newMachine(t, CatalogGroup)
	m.want("level", Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: level, Seed: 1}), Done, 0)
	return m
}

func allocationAt(unixMicro int64) Command {
	return Control(KindAllocateProducers, AllocateProducers{Count: 1000, From: ProducerIDAt(unixMicro)})
}

func TestProducerIDsFollowTheClockAndNeverFall(t *testing.T) {
	catalogAtLevel(t, ClockProducersLevel-1).want("below its level", allocationAt(today), Rejected, 42)

	m, first := catalogAtLevel(t, ClockProducersLevel), ProducerIDAt(today)
	m.want("beyond any clock", Control(KindAllocateProducers, AllocateProducers{Count: 1, From: math.MaxInt64}), Rejected, 42)
	for _, step := range []struct {
		name    string
		command Command
		want    int64
	}{
		{"the first block", allocationAt(today), first},
		{"at the same time", allocationAt(today), first + 1000},
		{"in 1970", allocationAt(0), first + 2000},
		{"by a node that has not seen the level", Control(KindAllocateProducers, AllocateProducers{Count: 1000}), first + 3000},
		{"a second later", allocationAt(today + 1e6), first + 1e6},
	} {
		if got := m.want(step.name, step.command, Done, 0).FirstProducerID; got != step.want {
			t.Errorf("%s: the block begins at %d, want %d", step.name, got, step.want)
		}
	}
}

func TestProducerIDsOfAnyClockAreExactInADouble(t *testing.T) {
	for _, now := range []int64{math.MinInt64, -2, 0, today, clockProducers - 2, 200 * today, math.MaxInt64 - 1} {
		id := ProducerIDAt(now)
		if after := ProducerIDAfter(id, now); id < ClientProducerBase || after > maxFollowedProducer || ProducerIDAt(now+1) == id {
			t.Errorf("at %d the id is %d, and %d after a loss", now, id, after)
		}
	}
}

func TestSuccessorsOfACatalogHaveOtherProducerIDs(t *testing.T) {
	const minute, used = 60e6, 10e6
	// Release 1.5.0 skipped 2^34 ids in each recovery.
	const highestOfOldRelease = ClientProducerBase + math.MaxInt16<<34

	for name, c := range map[string]struct{ next, now int64 }{
		"right clocks":           {ProducerIDAt(today - minute), today},
		"release 1.5.0":          {highestOfOldRelease, today},
		"release 1.5.0, in 1970": {ClientProducerBase + 1<<34, 0},
		"a clock in 1970":        {ProducerIDAt(today), 0},
		"a clock that was ahead": {ProducerIDAt(2 * today), today},
	} {
		first, second := ProducerIDAfter(c.next, c.now), ProducerIDAfter(c.next, c.now+minute)
		if min(first, second) < c.next+used || max(first-second, second-first) < used {
			t.Errorf("%s: the successors of a catalog at %d begin at %d and %d", name, c.next, first, second)
		}
	}
}

func TestRandomProducerIDsDoNotMoveTheCounter(t *testing.T) {
	const random = 1 << 59
	old, current := catalogAtLevel(t, ClockProducersLevel-1).Catalog, catalogAtLevel(t, ClockProducersLevel).Catalog
	old.skipProducerID(random)
	old.FeatureLevel = ClockProducersLevel
	old.skipProducerID(random + 5)
	current.skipProducerID(random)
	current.skipProducerID(ProducerIDAt(2 * today))

	if old.NextProducer() != random+6 || current.NextProducer() != ProducerIDAt(2*today)+1 {
		t.Errorf("the next id is %d in an upgraded cluster, and %d in a new one", old.NextProducer(), current.NextProducer())
	}
}
