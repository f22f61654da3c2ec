package apply

import (
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/replica/replicastate"
)

// Nearly all lanes are settled: they serve their partition, and their broker has everything. Whatever asks about a whole Raft group
// therefore visits only the others. A lane adds itself to them, and feeder.status takes it out again.

// exceptions has every lane of a Raft group that is not settled, and some that have settled lately. Any goroutine may use it, with any
// lock held.
type exceptions struct {
	mu    sync.Mutex
	lanes map[*lane]struct{}
}

func (e *exceptions) add(l *lane) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.lanes == nil {
		e.lanes = make(map[*lane]struct{})
	}
	e.lanes[l] = struct{}{}
}

func (e *exceptions) remove(l *lane) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.lanes, l)
	if len(e.lanes) == 0 {
		e.lanes = nil // a map never shrinks, and all lanes are in it when the node starts
	}
}

func (e *exceptions) all() []*lane {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Keys(e.lanes))
}

// settled reports whether the lane is of no interest to status, the checkpoint, a leader's readiness or the handling of refusals.
func (s *laneState) settled() bool {
	hasAll := s.progress.oldest == 0 && s.progress.acked >= s.progress.required
	return hasAll && s.serves() && s.compared() && !s.requests.restart && s.refusal.saved == nil
}

// laneLock guards a lane's state. Unlock publishes that the lane is no longer settled, so that no change can forget to.
type laneLock struct {
	sync.Mutex
	// unlisted is the lane while it is settled and not among the exceptions. Otherwise it is nil, as in a new or a dropped lane.
	unlisted *lane
}

func (m *laneLock) Unlock() {
	if l := m.unlisted; l != nil && !l.settled() {
		m.list()
	}
	m.Mutex.Unlock()
}

// list makes the lane an exception. m is held.
func (m *laneLock) list() {
	if l := m.unlisted; l != nil {
		l.f.exceptions.add(l)
		m.unlisted = nil
	}
}

// unlistIfSettled takes the lane out of the exceptions. f.mu is held, so the lane has not been dropped.
func (l *lane) unlistIfSettled() (settled bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.settled() || l.start.get().isAhead() {
		return false
	}
	l.f.exceptions.remove(l)
	l.mu.unlisted = l
	return true
}

// noteStartAhead makes the lane an exception. Its log start offsets have a lock of their own, so laneLock does not see them change.
func (l *lane) noteStartAhead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.list()
}

// unlistForGood is for a lane that is dropped. f.mu is held.
func (l *lane) unlistForGood() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.f.exceptions.remove(l)
	l.mu.unlisted = nil
}

// exceptions returns those of all Raft groups.
func (a *Applier) exceptions() (all []*lane) {
	for _, f := range a.feeders {
		all = append(all, f.exceptions.all()...)
	}
	return all
}

// Unsettled returns the partitions of a Raft group that may have stopped being Ready. That holds only among calls that return the
// same generation, which grows whenever all lanes are dropped or start over.
func (a *Applier) Unsettled(group uint32) (partitions []fsm.TP, generation uint64) {
	f := a.feeders[group]
	if f == nil {
		return nil, 0
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.exceptions.all() {
		partitions = append(partitions, l.tp)
	}
	return partitions, f.suspension.generation
}

// isConnecting reports whether a lane in this state has yet to compare the broker's log.
func isConnecting(s replicastate.State) bool {
	return s == replicastate.Opening || s == replicastate.Connecting
}
