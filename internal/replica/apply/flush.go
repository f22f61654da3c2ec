package apply

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"lockstep/internal/replica/apply/brokerdisk"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

const (
	// flushGap is the least time between the starts of two flushes, because they defeat the broker's write-back
	// caching. A Raft log over its size limit does not wait.
	flushGap = time.Second
	// foundDirsFactor multiplies flushGap for directories that were auto-detected. Their disk may serve other programs too.
	foundDirsFactor = 15
	// refillFlushBytes is the amount of re-replicated data that triggers an immediate flush while clients are active. If the data
	// were left for the next regular flush, that flush could stall a Raft log on the same disk for up to a second.
	refillFlushBytes = 8 << 20
	// flushAgain is the pause after a failed flush.
	flushAgain = 30 * time.Second
	// limitCheck is how often a Raft log that is over its size limit is checked again, because the other nodes may have reported
	// progress meanwhile.
	limitCheck = time.Second
)

var (
	errOtherDirs   = errors.New("the running broker is not known to use these log directories")
	errForeignDirs = errors.New("broker.log_dirs do not hold the partitions of the running broker")
)

// flusher flushes the broker's log directories, and advances the checkpoints of all Raft groups over what is on disk.
// Only its goroutine uses its fields, except wake and refilled.
type flusher struct {
	a    *Applier
	wake chan struct{}             // capacity 1
	sync func(dirs []string) error // flushes the file systems; replaced by tests
	done chan error                // the result of the running flush; capacity 1
	gap  time.Duration

	refilled atomic.Int64 // bytes re-replicated since the newest flush began; see noteRefilled

	dirs       []string      // the broker's log directories; none: batches count as durable after TrustAfter
	searchDone chan []string // directories that a search found; capacity 1
	searching  bool          // a search is running
	searchedAt time.Time

	count     uint64    // flushes begun
	running   bool      // a flush is running
	startedAt time.Time // start of the newest flush
	err       error     // of the newest flush
	broken    bool      // a write-back failed, so later successful flushes prove nothing
}

func newFlusher(a *Applier) *flusher {
	return &flusher{a: a, wake: make(chan struct{}, 1), done: make(chan error, 1), sync: brokerdisk.NewSync(a.cfg.LogDirs), gap: flushGap,
		dirs: a.cfg.LogDirs, searchDone: make(chan []string, 1)}
}

// nudge makes the flusher run another round. Any goroutine may call it.
func (fl *flusher) nudge() { watch.Signal(fl.wake) }

// noteRefilled counts re-replicated bytes, which the broker had lost or never had. Any goroutine may call it.
func (fl *flusher) noteRefilled(bytes int) {
	if fl.a.cfg.Refills.Rate() > 0 && fl.refilled.Add(int64(bytes)) >= refillFlushBytes {
		fl.nudge()
	}
}

// NoteRestored counts bytes that a restore writes to the broker, which are flushed like those of a copy. Any goroutine may call it.
func (a *Applier) NoteRestored(bytes int64) { a.flusher.noteRefilled(int(bytes)) }

func (fl *flusher) run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for ctx.Err() == nil {
		timer.Stop()
		wait := fl.round(time.Now())
		for _, f := range fl.a.feeders { // spooling is slow, so it follows the round, which needs the current time
			if f.spoolDueCheckpoint(ctx) && (wait == 0 || wait > limitCheck) {
				wait = limitCheck
			}
		}
		if wait > 0 {
			timer.Reset(wait)
		}
		select {
		case <-fl.wake:
		case <-timer.C:
		case err := <-fl.done:
			fl.flushed(err)
		case dirs := <-fl.searchDone:
			fl.searching = false
			fl.dirs = dirs
			if len(dirs) > 0 {
				fl.a.log.Info("the broker's log directories are on this machine, and are flushed", "dirs", dirs)
			}
		case <-ctx.Done():
		}
	}
}

// round advances checkpoints and starts a flush if due. It returns the time until the next round; 0: wait for a nudge.
func (fl *flusher) round(now time.Time) time.Duration {
	var wait time.Duration
	sooner := func(d time.Duration) {
		if d = max(d, time.Millisecond); wait == 0 || d < wait {
			wait = d
		}
	}
	need := fl.refilled.Load() >= refillFlushBytes
	hurry := need
	for _, f := range fl.a.feeders {
		some := f.markApplied(now, fl.count)
		if fl.trustsAge() {
			if c := f.promote(func(c *pendingCheckpoint) bool {
				return now.Sub(c.applied) >= fl.a.cfg.TrustAfter
			}); c != nil {
				sooner(fl.a.cfg.TrustAfter - now.Sub(c.applied))
			}
		}
		over, limit := f.overLimit()
		need = need || some
		hurry = hurry || over
		if over {
			if f.checkpoints.needsPending(limit) {
				watch.Signal(f.checkpoints.requested)
			}
			f.forceCheckpoint()
			sooner(limitCheck)
		}
	}
	if need && len(fl.dirs) == 0 && !fl.searching {
		if since := now.Sub(fl.searchedAt); fl.searchedAt.IsZero() || since >= findAgain {
			fl.search(now)
		} else {
			sooner(findAgain - since)
		}
	}
	if need && len(fl.dirs) > 0 && !fl.running && !fl.broken {
		gap := fl.gap
		if !fl.searchedAt.IsZero() {
			gap *= foundDirsFactor
		}
		switch {
		case fl.err != nil:
			gap = flushAgain
		case hurry:
			gap = 0
		}
		if since := now.Sub(fl.startedAt); fl.count == 0 || since >= gap {
			fl.flush(now)
		} else {
			sooner(gap - since)
		}
	}
	return wait
}

// trustsAge reports whether acknowledged batches count as durable after TrustAfter.
func (fl *flusher) trustsAge() bool { return len(fl.dirs) == 0 || fl.err != nil }

// search starts a search for the broker's log directories.
func (fl *flusher) search(now time.Time) {
	fl.searching = true
	fl.searchedAt = now
	fl.a.wg.Go(func() { fl.searchDone <- fl.a.findLogDirs(fl.a.ctx) })
}

// flush starts a flush in its own goroutine. Close does not wait for it, because a bad disk can block it forever.
func (fl *flusher) flush(now time.Time) {
	fl.count++
	fl.refilled.Store(0)
	fl.startedAt = now
	fl.running = true
	dirs := fl.dirs
	found := !fl.searchedAt.IsZero()
	foreign := errors.Is(fl.err, errForeignDirs)
	go func() {
		failpoint.Hit(failpoint.FlushBefore)
		err := fl.sync(dirs)
		failpoint.Hit(failpoint.FlushAfter)
		// A replaced broker leaves its directories behind, perhaps on another disk. Flushing them proves nothing.
		switch {
		case err != nil:
		case found && !slices.Equal(fl.a.findLogDirs(fl.a.ctx), dirs):
			err = errOtherDirs
		case !found && fl.a.foreignLogDirs(fl.a.ctx, dirs, foreign):
			err = errForeignDirs
		}
		fl.done <- err
	}()
}

// flushed handles the result of a flush. A successful flush makes durable only what the broker had acknowledged before the flush
// began.
func (fl *flusher) flushed(err error) {
	again := fl.err != nil
	fl.running = false
	fl.err = err
	fl.a.counts.flushes.Add(1)
	fl.a.counts.unflushed.Store(err != nil)
	if err == nil {
		for _, f := range fl.a.feeders {
			f.promote(func(c *pendingCheckpoint) bool { return c.flushes < fl.count })
		}
		return
	}
	if !fl.searchedAt.IsZero() && !brokerdisk.IsWriteError(err) { // auto-detected, and moved since
		fl.a.log.Info("the broker's log directories have moved", "error", err)
		fl.dirs = nil
		fl.err = nil
		fl.a.counts.unflushed.Store(false)
		return
	}
	fl.a.counts.flushErrors.Add(1)
	next := "check broker.log_dirs: they must name the broker's log directories as this node sees them"
	if brokerdisk.IsWriteError(err) {
		fl.broken = true
		next = "check the disk of the broker's log directories; this node does not flush it again until it restarts"
	}
	fl.a.log.Error("cannot flush the broker's log directories: acknowledged batches count as durable by age instead", "error", err, "next", next)
	if again && !fl.broken { // retries come sooner than TrustAfter, so nothing would ever be old enough
		return
	}
	for _, f := range fl.a.feeders { // restart the TrustAfter timers, because the failed write may be lost
		f.checkpoints.invalidations.Add(1)
	}
}

// brokerUp reports whether the broker is reachable now.
func (a *Applier) brokerUp() bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return a.cfg.Broker.WaitUp(ctx) == nil
}
