package apply

import (
	"time"

	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// laneQuarantine is the quarantine state of a lane. A quarantined replica differs from the committed log and is not served. The
// lane's mu guards the fields, but not the channel.
type laneQuarantine struct {
	pending string        // reason of a quarantine that the lane's goroutine has not begun yet
	index   uint64        // the broker has no batch from Raft entries after it; 0: unknown
	keeps   store.Kept    // the Raft log is kept from this batch on; see kept.go
	over    chan struct{} // ends the quarantine; capacity 1

	stopExamining func() // see examine; nil before the first quarantine
}

// err returns the error that begins the pending quarantine.
func (q *laneQuarantine) err() error { return &repair.QuarantineError{Reason: q.pending} }

// startQuarantine takes the partition out of service on this node, because the broker's replica is wrong. Any goroutine
// may call it; the first reason counts. It returns at once: the lane stops serving, and its goroutine does the rest.
func (l *lane) startQuarantine(reason string) {
	l.mu.Lock()
	if l.quarantine.pending == "" && !l.shown.state.inactive() {
		l.quarantine.pending = reason
	}
	if l.quarantine.pending != "" {
		l.requests.interrupt(l.quarantine.err())
	}
	l.mu.Unlock()
	l.a.bump()
}

// endQuarantine ends a quarantine: the lane reconnects, from the newest checkpoint. Any
// goroutine may call it. If the lane is not quarantined, it does nothing.
func (l *lane) endQuarantine() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shown.state.quarantined() {
		watch.Signal(l.quarantine.over)
	}
}

func (l *lane) isQuarantined() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shown.state.quarantined()
}

// showRebuilding shows that a quarantined lane's topic is being rebuilt.
func (l *lane) showRebuilding() {
	l.mu.Lock()
	if stop := l.quarantine.stopExamining; stop != nil {
		stop()
	}
	if l.shown.state == StateQuarantined {
		l.shown.state, l.shown.since = StateRebuilding, time.Now()
	}
	l.mu.Unlock()
	l.a.bump()
}
