package apply

import (
	"context"
	"errors"

	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// An offset gap in a peer's log may once have held a tombstone. If the local log still has a value for that key below the gap, the
// copy would bring a deleted key back. A copy with gaps is therefore not served until the last value of each key has been compared
// with a peer's.

// keyComparison is the state of a lane's comparison of keys with a peer. The lane's mu guards it.
type keyComparison struct {
	due     bool   // persisted in notes.UncomparedKeys
	gaps    uint64 // counts the gaps; a comparison is void if it began before the newest gap
	running bool
}

// noteGap schedules the comparison. It is called before copied batches after an offset gap are appended.
func (l *lane) noteGap() error {
	l.a.keysMu.Lock()
	defer l.a.keysMu.Unlock()
	l.mu.Lock()
	l.copying.keys.due = true
	l.copying.keys.gaps++
	watch.Signal(l.requests.wake)
	l.mu.Unlock()
	if l.a.notes.UncomparedKeys.Has(l.tp) {
		return nil
	}
	return l.a.notes.UncomparedKeys.Put(l.tp, struct{}{})
}

// forgetGaps cancels the comparison, because the broker has other files now.
func (l *lane) forgetGaps() error {
	l.a.keysMu.Lock()
	defer l.a.keysMu.Unlock()

	l.mu.Lock()
	l.copying.keys.due = false
	l.mu.Unlock()
	return l.a.notes.UncomparedKeys.Delete(l.tp)
}

// startKeyComparison compares the keys in the background, if a comparison is due and the copy is complete. Appends continue
// meanwhile. ctx ends with the lane's connection attempt.
func startKeyComparison(ctx context.Context, l *lane) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := &l.copying.keys
	if !k.due || k.running || l.progress.acked < l.copying.target || l.copying.load != nil {
		return
	}
	k.running = true
	gaps := k.gaps
	l.a.wg.Go(func() {
		err := l.a.fetcher.ProveKeys(ctx, repairLane{l})
		if wrong, is := errors.AsType[*repair.QuarantineError](err); is && ctx.Err() == nil {
			l.startQuarantine(wrong.Reason)
		}
		if err := l.endKeyComparison(gaps, err == nil && ctx.Err() == nil); err != nil {
			l.a.cancel(err) // a node that cannot write its disk must stop
		}
	})
}

func (l *lane) endKeyComparison(gaps uint64, matched bool) error {
	l.a.keysMu.Lock()
	defer l.a.keysMu.Unlock()
	l.mu.Lock()
	k := &l.copying.keys
	matched = matched && k.gaps == gaps
	k.running, k.due = false, k.due && !matched
	watch.Signal(l.requests.wake)
	l.mu.Unlock()
	if !matched {
		return nil
	}
	return l.a.notes.UncomparedKeys.Delete(l.tp)
}
