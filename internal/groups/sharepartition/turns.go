package sharepartition

import (
	"slices"
	"time"

	"lockstep/fsm"
)

// Java's share consumer fetches from all nodes at once, and stops once one responds with records. If every node sent it a last
// delivery attempt, one poison record would use up the other records' last attempts too. So nodes take turns by the clock, and
// give a last attempt only to a fresh request: one that has waited may be from a consumer that is already processing.
const (
	turnLength = 500 * time.Millisecond
	// turnOpen is the usable part of a turn. The rest allows for clock skew and requests in flight.
	turnOpen = 250 * time.Millisecond
)

// asksOtherNodes reports whether the request's member may be fetching from another node at the same time.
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

// A distant client, or one that polls at a fixed rate, may miss every turn. Past both limits, turns are ignored.
const (
	mostMisses  = 20
	longestMiss = 10 * time.Second
)

// missed counts the requests that were denied a last delivery attempt since one was last granted.
type missed struct {
	count int
	since time.Time
}

// hasTurn reports whether the request may get a last attempt. If not, its wait ends at this node's next turn, so the client
// retries.
func (a *acquisition) hasTurn() bool {
	if a.outOfTurn {
		return false
	}
	m := &a.q.missed
	wait, turns := a.q.m.untilTurn()
	if !a.f.takesTurns || !turns || wait == 0 && a.f.session.waiting != a.f || m.count >= mostMisses && time.Since(m.since) > longestMiss {
		return true
	}
	m.count++
	if m.count == 1 {
		m.since = time.Now()
	}
	a.outOfTurn = true
	a.f.endIn(wait)
	return false
}
