package apply

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// An offset gap in a peer's log may once have held a tombstone. If the local log still has a value for that key below the gap, the
// copy would bring a deleted key back. A copy with gaps is therefore not served until the last value of each key has been compared
// with a peer's.

// uncomparedKeys says whether a replica's keys must be compared with a peer's. Any goroutine may call its methods.
type uncomparedKeys struct {
	tp     fsm.TP
	stored *store.Table[fsm.TP, struct{}]
	turn   chan struct{} // held by a comparison, because that of the previous connection may still be ending; capacity 1

	changing sync.Mutex    // held while due and stored change together
	due      atomic.Bool   // set before it is stored
	gaps     atomic.Uint64 // counts the gaps; a comparison is void if it began before the newest gap
}

func (k *uncomparedKeys) load(stored *store.Table[fsm.TP, struct{}], tp fsm.TP) {
	k.tp = tp
	k.stored = stored
	k.turn = make(chan struct{}, 1)
	k.due.Store(stored.Has(tp))
}

func (k *uncomparedKeys) isDue() bool { return k.due.Load() }

func (k *uncomparedKeys) noteGap() error {
	k.changing.Lock()
	defer k.changing.Unlock()
	k.due.Store(true)
	k.gaps.Add(1)
	if k.stored.Has(k.tp) {
		return nil
	}
	return k.stored.Put(k.tp, struct{}{})
}

// matched ends the need for a comparison, unless there were more gaps than it has seen.
func (k *uncomparedKeys) matched(gaps uint64) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	if k.gaps.Load() != gaps {
		return nil
	}
	k.due.Store(false)
	return k.stored.Delete(k.tp)
}

// forget cancels the comparison, because the broker has other files now.
func (k *uncomparedKeys) forget() error { return k.matched(k.gaps.Load()) }

// noteGap schedules the comparison. It is called before copied batches after an offset gap are appended.
func (l *lane) noteGap() error {
	defer watch.Signal(l.requests.wake)
	return l.copied.keys.noteGap()
}

// compareKeys is the step of fill that compares the keys of a complete copy, until they have matched.
func (conn *connection) compareKeys(ctx context.Context) error {
	l := conn.p.l
	for l.copied.keys.isDue() {
		gaps := l.copied.keys.gaps.Load() // before appendDuring looks at the target, which is raised before a gap is noted
		const why = "the copy has offset gaps, so its keys are compared with another broker's"
		if err := conn.appendDuring(ctx, why, func(ctx context.Context) { l.proveKeys(ctx, gaps) }); err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) proveKeys(ctx context.Context, gaps uint64) {
	keys := &l.copied.keys
	select {
	case keys.turn <- struct{}{}:
		defer func() { <-keys.turn }()
	case <-ctx.Done():
		return
	}

	err := l.a.fetcher.ProveKeys(ctx, repairLane{l})
	wrong, differs := errors.AsType[*repair.QuarantineError](err)
	switch {
	case ctx.Err() != nil:
	case differs:
		l.startQuarantine(wrong.Reason)
	case err == nil:
		if err := keys.matched(gaps); err != nil {
			l.a.cancel(err) // a node that cannot write its disk must stop
		}
	}
}
