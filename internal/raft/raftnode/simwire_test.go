package raftnode

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
)

// simTraffic are the kinds of messages that a rule treats alike.
var simTraffic = [][]raftwire.Kind{
	{raftwire.Heartbeat},
	{raftwire.Entries, raftwire.Configuration},
	{raftwire.PreVote, raftwire.Vote},
	{raftwire.Snapshot, raftwire.TimeoutNow},
}

// simRule is what happens to the Raft messages of some kinds.
type simRule struct {
	From, To  int32 // 0: any
	Kinds     []raftwire.Kind
	Responses bool          // it applies to responses instead of requests
	Delay     time.Duration // the longest; each message draws its own, so connections overtake each other
	Lose      float64       // share of the messages that meet Fate
	Fate      simnet.Fate
}

func (r simRule) String() string {
	s := fmt.Sprintf("%s from %d to %d, responses %v, delay %s", r.Kinds, r.From, r.To, r.Responses, r.Delay)
	if r.Lose > 0 {
		s += fmt.Sprintf(", %s %.1f", r.Fate, r.Lose)
	}
	return s
}

func drawSimRule(rnd *rand.Rand, node int32) simRule {
	r := simRule{To: node, Responses: rnd.IntN(3) == 0}
	if rnd.IntN(3) == 0 {
		r.From, r.To = node, 0
	}
	for _, kinds := range simTraffic {
		if rnd.IntN(2) == 0 {
			r.Kinds = append(r.Kinds, kinds...)
		}
	}

	switch rnd.IntN(6) {
	case 0, 1:
		r.Lose, r.Fate = 0.2+0.8*rnd.Float64(), simnet.Reset
	case 2:
		r.Lose, r.Fate = 0.1, simnet.Silence
	}
	if r.Lose == 0 || rnd.IntN(2) == 0 {
		r.Delay = time.Duration(1+rnd.IntN(800)) * time.Millisecond
	}
	return r
}

func (r *simRule) apply(rnd *rand.Rand, m *raftwire.Message, p *simnet.Packet) {
	if r.From != 0 && r.From != m.From.Node || r.To != 0 && r.To != m.To.Node || r.Responses != m.Response || !slices.Contains(r.Kinds, m.Kind) {
		return
	}
	if r.Delay > 0 {
		p.Delay = max(p.Delay, time.Duration(rnd.Int64N(int64(r.Delay))))
	}
	if rnd.Float64() < r.Lose {
		p.Fate = r.Fate
	}
}

// simWire is what disturbs single messages and writes.
type simWire struct {
	mu       sync.Mutex // guards what follows
	rnd      *rand.Rand
	rules    []*simRule
	triggers []*simArmed
	leaders  [simGroups]simLeaders
}

// simLeaders are the last two nodes that were seen to lead a group.
type simLeaders struct {
	term           uint64
	newest, former int32
}

// relays lets the simulator see a connection below everything of the product.
func (w *simWorld) relays(from, _ int32) (there, back simnet.Relay) {
	if from < 0 { // a recovered copy, which belongs to another cluster
		return simnet.Unchanged, simnet.Unchanged
	}
	return raftwire.Relays(w.handleMessage)
}

func (w *simWorld) handleMessage(m *raftwire.Message, p *simnet.Packet) {
	w.groups[m.Group].checker.Sent(m)
	w.wire.applyRules(m, p)

	o := simOccasion{kind: string(m.Kind), response: m.Response, group: m.Group, sender: m.From.Node, receiver: m.To.Node}
	t := w.wire.match(o)
	if t == nil {
		return
	}

	p.Delay = max(p.Delay, t.Delay)
	if t.Fate != simnet.Deliver {
		p.Fate = t.Fate
	}
	arrived := make(chan struct{})
	if t.Alone {
		w.cutOthers(o, arrived)
	}
	late := t.OnArrival && p.Fate == simnet.Deliver
	if !late {
		t.fire(o)
	}
	p.Arrived = func() {
		close(arrived)
		if late {
			t.fire(o)
		}
	}
}

// cutOthers holds back what a message's sender sends to other nodes, until just after that message has arrived.
func (w *simWorld) cutOthers(o simOccasion, arrived <-chan struct{}) {
	cut := func(by int) {
		for _, m := range w.machines {
			if m.id != o.receiver {
				w.net.Cut(o.sender, m.id, by)
			}
		}
	}

	cut(1)
	w.background.Go(func() {
		defer cut(-1)
		select {
		case <-arrived:
		case <-time.After(100 * time.Millisecond): // another fault keeps it from arriving
		}
		watch.Pause(w.disturbed, time.Millisecond)
	})
}

func (s *simWire) applyRules(m *raftwire.Message, p *simnet.Packet) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if l := &s.leaders[m.Group]; m.Kind == raftwire.Heartbeat && !m.Response && m.Term > l.term {
		if l.newest != m.From.Node {
			l.former = l.newest
		}
		l.term, l.newest = m.Term, m.From.Node
	}
	for _, r := range s.rules {
		r.apply(s.rnd, m, p)
	}
}

// rule applies a rule until undo is called.
func (s *simWire) rule(r simRule) (undo func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.rules = append(s.rules, &r)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.rules = slices.DeleteFunc(s.rules, func(o *simRule) bool { return o == &r })
	}
}
