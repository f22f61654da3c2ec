package apply

import (
	"time"

	"lockstep/internal/replica/replicastate"
)

// phase is what other goroutines need to know of the phase in which a lane's goroutine is. A lane has exactly one, so the state of two
// phases never exists together. It is detached, filling, a *following or a *quarantine.
type phase interface{ isPhase() }

// detached is the phase while a lane attaches or recovers from an error, and after its end. Nothing is known of the broker's log.
type detached struct{}

// filling is the phase while the broker's log agrees with the committed log, but the lane does not follow it. See fill.go.
type filling struct{}

func (detached) isPhase()    {}
func (filling) isPhase()     {}
func (*following) isPhase()  {}
func (*quarantine) isPhase() {}

// following returns nil in any other phase. The lane's mu must be held while the result is used.
func (s *laneState) following() *following {
	f, _ := s.phase.(*following)
	return f
}

// quarantine returns nil in any other phase.
func (s *laneState) quarantine() *quarantine {
	q, _ := s.phase.(*quarantine)
	return q
}

// compared reports whether the broker's log end was compared on the present connection.
func (s *laneState) compared() bool { return s.phase == filling{} || s.following() != nil }

// enter changes the lane's phase and status, calls the waiters that are now served, and announces a new state. Only the lane's
// goroutine calls it.
func (l *lane) enter(p phase, condition laneCondition) {
	l.mu.Lock()
	changed := l.setPhase(p, condition)
	served := l.takeServed()
	l.mu.Unlock()

	served.notify(nil)
	if changed {
		l.a.bump()
	}
}

// setPhase reports whether the replica's state has changed. It sets condition.since. l.mu is held.
func (l *lane) setPhase(p phase, condition laneCondition) (changed bool) {
	if l.phase != p {
		l.forgetAhead()
		l.phase = p
	}

	changed = l.condition.state != condition.state
	condition.since = l.condition.since
	if changed {
		condition.since = time.Now()
	}
	l.condition = condition
	l.unblock()
	return changed
}

// showOffline records why a detached lane cannot serve its partition. forRepair becomes Attempt.ForRepair. If the broker refuses a
// committed batch, the refusal replaces reason, and showOffline returns true.
func (l *lane) showOffline(reason string, forRepair bool) (refused bool) {
	s := l.view()
	condition := laneCondition{state: s.condition.state, reason: reason, attempt: Attempt{At: time.Now(), ForRepair: forRepair}}
	switch {
	case s.refusal.current != nil:
		condition.state = replicastate.Refused
		condition.reason = s.refusal.current.String()
	case condition.state == replicastate.Ready, condition.state == replicastate.Copying:
		condition.state = replicastate.Connecting
	}
	l.enter(detached{}, condition)
	return s.refusal.current != nil
}

// stopServing enters a quarantine or ends the lane. It fails all waiters with err, and releases the lane's memory.
func (l *lane) stopServing(p phase, condition laneCondition, err error) {
	l.mu.Lock()
	l.dropAllBatches()
	l.requests.clear()
	l.progress.oldest = 0
	l.refusal.current = nil
	if condition.state == replicastate.Quarantined {
		l.requests.quarantine = ""
	}
	l.setPhase(p, condition)
	all := append(l.requests.waiters, l.start.refuseWaiters(err)...)
	l.requests.waiters = nil
	l.mu.Unlock()

	l.a.bump()
	all.notify(err)
}
