package apply

import (
	"context"
	"sync/atomic"
	"time"

	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/watch"
)

// A Raft group is suspended while its state machine is not trusted. Its feeder then has no lanes, so the broker's replicas are
// neither written nor served. When the suspension ends, the feeder resumes at the checkpoint, as after a restart.

// suspension is the part of a feeder that follows Log.Suspended.
type suspension struct {
	unloaded   bool        // the lanes are gone, and the checkpoint is not loaded again yet; only the feeder changes it, under its mu
	generation uint64      // see Applier.Unsettled; guarded by the feeder's mu
	requested  atomic.Bool // begin at the checkpoint, although the Raft group is not suspended

	// Only the feeder's goroutine uses these.
	reader          topics.LogReader // owns the topic deletions since the last suspension
	cancelDeletions context.CancelFunc
}

func (f *feeder) mustSuspend() bool { return f.log.Suspended().Get() || f.suspension.requested.Load() }

// requestRestart makes the feeder begin at the checkpoint again. Any goroutine may call it.
func (f *feeder) requestRestart() {
	f.suspension.requested.Store(true)
	watch.Signal(f.checkpoints.requested)
}

func (f *feeder) renewReader() {
	ctx, cancel := context.WithCancel(f.a.ctx)
	f.suspension.reader = topics.LogReader{Context: ctx, Suspended: func() bool { return f.mustSuspend() || ctx.Err() != nil }}
	f.suspension.cancelDeletions = cancel
}

// suspend drops the lanes, cancels the pending deletions of topics, and returns when the Raft group is no longer suspended. If a
// cancelled deletion was legitimate, it is repeated when the Raft log is replayed or the catalog is read.
func (f *feeder) suspend(ctx context.Context) {
	f.suspension.cancelDeletions()
	f.renewReader()
	f.suspension.requested.Store(false)
	f.mu.Lock()
	clear(f.checkpoints.deleting)
	f.suspension.unloaded = true
	f.suspension.generation++
	for tp, l := range f.lanes {
		if l.owed(time.Time{}).pending() {
			f.promises.orphaned.Store(f.cursor)
		}
		f.a.dropLane(tp)
	}
	clear(f.lanes)

	f.checkpoints.pendingMu.Lock()
	f.checkpoints.pending = nil // without lanes, nothing would hold them back
	f.checkpoints.newBytes = 0
	f.checkpoints.durable = 0
	f.checkpoints.pendingMu.Unlock()
	f.mu.Unlock()
	f.a.bump()

	watch.Until(ctx, f.log.Suspended().Changed, func(suspended bool) bool { return !suspended })
}
