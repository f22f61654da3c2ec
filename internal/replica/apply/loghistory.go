package apply

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
)

// logHistory records a partition's truncations, skipped Raft entries, work and use of transactions.
type logHistory struct {
	truncations  backlog.Truncations
	skipped      uint64 // a leader's snapshot replaced the entries up to it; 0: none
	transactions bool   // the log has had a transactional batch or a marker
	work         Work
}

// lost returns why the awaited batch is gone, nil if it is not.
func (h *logHistory) lost(w *waiter) error {
	if w.skippedBy(h.skipped) {
		return ErrSkipped
	}
	if w.at == (fsm.LogPosition{}) {
		return nil
	}
	if i := slices.IndexFunc(h.truncations, w.truncatedBy); i >= 0 {
		return &TruncationError{Offset: h.truncations[i].Offset} // another batch may have its offsets
	}
	return nil
}
