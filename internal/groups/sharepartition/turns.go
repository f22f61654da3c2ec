package sharepartition

import (
	"slices"
	"time"

	"lockstep/fsm"
)

// Java's consumer asks all nodes at once, and asks no more when one has responded with records. If each node gave it a
// record's last delivery attempt, the record that crashes it would take the others along. So the nodes take turns by
// the clock, and give a last attempt only to a request that has just come: one that has waited may be from a consumer
// that is already at work.
const (
	turnLength = 500 * time.Millisecond
	// turnOpen leaves the rest of a turn for clocks that differ, and for requests on their way.
	turnOpen = 250 * time.Millisecond
)

// asksOtherNodes says whether the member of a request may have one at another node at the same time.
func (s *session) asksOtherNodes(f *fetch) bool {
	if f.oneNode {
		return false
	}
	assigned := s.assignment().Assigned
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return assigned == nil || slices.ContainsFunc(assigned, func(tp fsm.TP) bool { return !s.entered[tp] })
}

// untilTurn returns how long it is until this node's turn, and false if no other node leads.
func (m *Manager) untilTurn() (time.Duration, bool) {
	published, _ := m.view.Published()
	nodes := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(published.Leaders))), func(id int32) bool { return id <= 0 })
	place := slices.Index(nodes, m.cfg.Self)
	if place < 0 || len(nodes) == 1 {
		return 0, false
	}
	round := time.Duration(len(nodes)) * turnLength
	since := (time.Duration(m.view.NowMs())*time.Millisecond - time.Duration(place)*turnLength) % round
	if since < turnOpen {
		return 0, true
	}
	return round - since, true
}

// A client that is far away, or that asks at a fixed pace, may miss every turn. So a last attempt waits no longer
// when so many requests have missed it, for so long.
const (
	mostMisses  = 20
	longestMiss = 10 * time.Second
)

// missed counts the requests that have not got a share-partition's last attempts, since one has.
type missed struct {
	count int
	since time.Time
}

// hasTurn says whether the request may have a last attempt. If not, it ends by this node's turn, so that its client
// asks again then.
func (a *acquisition) hasTurn() bool {
	if a.outOfTurn {
		return false
	}
	m := &a.q.missed
	wait, turns := a.q.m.untilTurn()
	if !a.f.takesTurns || !turns || wait == 0 && a.f.session.waiting != a.f || m.count >= mostMisses && time.Since(m.since) > longestMiss {
		return true
	}
	if m.count++; m.count == 1 {
		m.since = time.Now()
	}
	a.outOfTurn = true
	a.f.endIn(wait)
	return false
}
