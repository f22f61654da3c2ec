package fitness

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// near3 returns the paces of three nodes that are a millisecond apart.
func near3(syncs ...time.Duration) Paces {
	p := make(Paces)
	for i, took := range syncs {
		p[int32(i)+1] = &Pace{took, took, map[int32]time.Duration{1: ms, 2: ms, 3: ms}}
	}
	return p
}

func (p Paces) with(edit func(Paces)) Paces {
	edit(p)
	return p
}

func (p Paces) moves(why TransferReason, from, to int32) bool {
	long := start.Add(-time.Hour)
	c := Candidate{ID: to, Node: &Node{BrokerUp: true}, Replica: Replica{Role: "follower"}, UpSince: long, Commit: p.AtWorst(to, from)}
	return Successor(why, Leader{Commit: p.AtBest(from)}, []Candidate{c}, start) == to
}

func TestWhoCommitsFaster(t *testing.T) {
	far := func(p Paces) {
		p[1].RoundTrips = map[int32]time.Duration{2: 150 * ms, 3: 150 * ms}
		p[2].RoundTrips[1], p[3].RoundTrips[1] = 150*ms, 150*ms
	}
	for name, c := range map[string]struct {
		paces           Paces
		leaves, returns bool // node 1 to node 2, and back
	}{
		"all are fast":                 {near3(ms, ms, ms), false, true},
		"slower, and nobody notices":   {near3(20*ms, ms, ms), false, true},
		"between the two limits":       {near3(90*ms, ms, ms), false, false},
		"one slow disk":                {near3(300*ms, ms, ms), true, false},
		"all are slow":                 {near3(300*ms, 250*ms, 280*ms), false, true},
		"every majority is slow":       {near3(300*ms, ms, 300*ms), false, true},
		"three times as slow":          {near3(300*ms, 100*ms, 100*ms), false, false},
		"slow in turn":                 {near3(300*ms, ms, ms).with(func(p Paces) { p[2].MostSync = 300 * ms }), false, false},
		"slow a moment ago":            {near3(ms, ms, ms).with(func(p Paces) { p[1].MostSync = time.Second }), false, false},
		"far from both others":         {near3(ms, ms, ms).with(far), true, false},
		"far from one":                 {near3(ms, ms, ms).with(func(p Paces) { p[1].RoundTrips[3] = time.Second }), false, true},
		"the candidate is older":       {near3(300*ms, ms, ms).with(func(p Paces) { p[2] = nil }), false, false},
		"the third is older, or down":  {near3(300*ms, ms, ms).with(func(p Paces) { p[3] = nil }), false, false},
		"the preferred one is older":   {near3(ms, ms, ms).with(func(p Paces) { p[1] = nil }), false, true},
		"the candidate reaches nobody": {near3(300*ms, ms, ms).with(func(p Paces) { p[2].RoundTrips = nil }), false, false},
	} {
		if leaves, returns := c.paces.moves(Faster, 1, 2), c.paces.moves(Preferred, 2, 1); leaves != c.leaves || returns != c.returns {
			t.Errorf("%s: leaves %t, returns %t; want %t, %t", name, leaves, returns, c.leaves, c.returns)
		}
	}
}

func TestNoDisksMoveAGroupBackAndForth(t *testing.T) {
	syncs := []time.Duration{0, 20 * ms, 74 * ms, 75 * ms, 99 * ms, 100 * ms, 300 * ms, time.Second}
	for _, a := range syncs {
		for _, b := range syncs {
			for _, c := range syncs {
				p := near3(a, b, c)
				if p.moves(Faster, 1, 2) && (p.moves(Preferred, 2, 1) || p.moves(Faster, 2, 1)) {
					t.Errorf("with syncs of %s, %s and %s", a, b, c)
				}
			}
		}
	}
}

func TestABrokerThatIsFarBehindIsTheLastChoice(t *testing.T) {
	up := &Node{BrokerUp: true}
	behind := Candidate{ID: 2, Node: up, Replica: Replica{Role: "follower", Broker: 10}}
	sick := Candidate{ID: 3, Node: up, Replica: Replica{Role: "follower", Broker: 1000, BackingOff: true}, Commit: time.Second}
	if got := Successor(Leave, Leader{}, []Candidate{behind, sick}, start); got != sick.ID {
		t.Errorf("node %d leads", got)
	}
}

func TestBackoffGrows(t *testing.T) {
	for delay, all := range map[time.Duration][]time.Duration{
		10 * time.Second: {5, 60, 120, 240, 300, 300},
		time.Hour:        {5, 60, 120},
		time.Second:      {1, 6, 12, 24},
		0:                {0, 6, 12},
	} {
		var l Losses
		now := start
		for i, want := range all {
			l = l.Add(now, delay).Add(now.Add(time.Second), delay).Add(start, delay) // another group, and a change that is read again
			if l.Backoff(now) != want*time.Second || l.Count(now) != i+1 {
				t.Errorf("delay %s: loss %d counts as %d, and costs %s", delay, i+1, l.Count(now), l.Backoff(now))
			}
			now = now.Add(l.Backoff(now) + sameLossWindow)
		}

		now = now.Add(lossCountResetAfter)
		if l = l.Add(now, delay); l.Count(now) != 1 {
			t.Errorf("delay %s: %d losses after a long good time", delay, l.Count(now))
		}
	}
}

func TestAFailingNodeLeadsFourTimesInFiveMinutes(t *testing.T) {
	for every := 10 * time.Second; every <= time.Minute; every += time.Second {
		var l Losses
		for now := start; now.Sub(start) <= 5*time.Minute; now = now.Add(every) {
			if l.Backoff(now) == 0 {
				l = l.Add(now, 10*time.Second)
			}
		}
		if led := l.Count(start); led > 4 {
			t.Errorf("it fails every %s, and has led %d times", every, led)
		}
	}
}
