package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// catchUp reads the Raft log for a lane that fell behind the feeder. It runs in its own goroutine until it
// reaches the feeder's position.
type catchUp struct {
	l   *lane
	gen uint64 // its number; only the lane's newest catch-up may push
}

// startCatchUp starts a catch-up if one is pending and the lane's queue has room. It ends with the lane.
func startCatchUp(l *lane) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.source.resume == nil || l.queue.Load.Bytes > l.a.cfg.LaneBytes/2 {
		return
	}
	ctx, cancel, from, gen := l.source.begin(l.ctx)
	l.a.wg.Go(func() {
		defer cancel()
		err := catchUp{l, gen}.run(ctx, from)
		var d *repair.QuarantineError
		switch {
		case err == nil || errors.Is(err, errSuperseded) || ctx.Err() != nil:
		case errors.As(err, &d):
			l.startQuarantine(d.Reason)
		default:
			l.a.cancel(err)
		}
	})
}

// run queues everything from r on. It copies from a peer what the Raft log no longer holds, then reads the Raft log. If the log
// is trimmed past its position, it copies up to the newest checkpoint.
func (c catchUp) run(ctx context.Context, r *resume) error {
	l, f := c.l, c.l.f
	if r.last == nil && r.pos < r.end(l.tp) {
		r.last = l.lastOfFlatPart(r.pos)
	}
	for {
		if r.pos < r.end(l.tp) {
			if err := c.copyMissing(ctx, r); err != nil {
				return err
			}
		}
		err := c.replayLog(ctx, r)
		if !errors.Is(err, errGone) {
			return err
		}
		newest, cerr := f.checkpoint()
		if cerr == nil && newest.Index <= r.reached(l.tp).index { // the cached one is older than the trimmed entry
			f.forgetCheckpoint()
			newest, cerr = f.checkpoint()
		}
		if cerr != nil {
			return cerr
		}
		if newest.Index <= r.from.Index {
			return fmt.Errorf("%w, and the checkpoint is of entry %d", err, newest.Index)
		}
		f.skipIfAhead(l, newest.Index)
		r.truncated = nil
		reached := r.reached(l.tp)
		pos := reached.offset
		l.mu.Lock()
		if l.history.truncations.Below(pos, reached.index) { // batches that were pushed are truncated
			l.mu.Unlock()
			l.restartAtCheckpoint(errReconnect)
			return errSuperseded
		}
		if pos != r.pos {
			r.last = nil
		}
		r = &resume{from: newest.OnlyPartition(l.tp), adopted: r.adopted, pos: pos, last: r.last, lostFrom: r.lostFrom}
		r.applyTruncations(l.tp, l.history.truncations)
		l.copying.startIndex = newest.Index
		if target := r.end(l.tp); l.source.gen == c.gen && r.pos < target {
			l.copying.target, l.progress.required = target, max(l.progress.required, target)
		}
		l.mu.Unlock()
		f.markIncomplete()
		if r.pos < r.end(l.tp) && f.spool.BytesAbove(l.tp, r.pos) == 0 {
			l.a.countRecovery(l, PathCopy, "log-end-offset", r.pos, "copied-up-to", r.end(l.tp))
		}
	}
}

// errSuperseded ends a catch-up whose lane has started another one.
var errSuperseded = errors.New("superseded")

var errGone = errors.New("the entry is not in the log any more")

// throttleRefill throttles the refill of a broker that lost data, while another node leads the Raft group. A leader's
// broker is not throttled, because clients wait for it, nor is a broker that only lags.
func (c catchUp) throttleRefill(ctx context.Context, r *resume, it *backlog.Item) error {
	if r.lostFrom == nil || it.End() <= *r.lostFrom || !c.l.f.linger.allowed.Load() {
		return nil
	}
	c.l.a.flusher.noteRefilled(it.Length)
	return c.l.a.cfg.Refills.Take(ctx, throttle.Cost(it.Length, int64(it.Count)))
}

// copyFromPeers copies from r.pos up to the log end offset of want. After an error it pauses and retries.
func (c catchUp) copyFromPeers(ctx context.Context, r *resume, want *fsm.Partition) error {
	l := c.l
	backoff := minBackoff
	for r.pos < want.NextOffset {
		before := r.pos
		failpoint.Hit(failpoint.CopyBefore)
		err := l.a.fetcher.Fill(ctx, repairLane{l}, r.pos, r.last, want, func(base int64, b kafkawire.Batch) error {
			if base != r.pos {
				return fmt.Errorf("a copy continues at offset %d, not %d", base, r.pos)
			}
			it := backlog.Copied(max(r.from.Index, 1), partlog.Of(b))
			if it.Base = base; it.End() == want.NextOffset {
				it.Stable = backlog.KnownStable(want.StableOffset())
			}
			if err := c.push(ctx, it); err != nil {
				return err
			}
			r.pos, r.last = it.End(), repair.WithoutRecords(it.Batch)
			l.a.flusher.noteRefilled(len(b))
			failpoint.Hit(failpoint.CopyPushed)
			return c.awaitGroupMemory(ctx)
		})
		var d *repair.QuarantineError
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, errSuperseded) || errors.As(err, &d):
			return err
		case err == nil && r.pos < want.NextOffset:
			err = fmt.Errorf("the copy ended at offset %d", r.pos)
		case err == nil:
			failpoint.Hit(failpoint.CopyAfter)
			l.setCopyError("")
			return nil
		}
		if r.pos > before {
			backoff = minBackoff
		}
		l.setCopyError(err.Error())
		l.a.log.Debug("a copy from a peer's broker is stalled", "topic", l.name, "partition", l.tp.Partition, "reason", err)
		if !watch.Pause(ctx, backoff) {
			return context.Cause(ctx)
		}
		backoff = min(2*backoff, maxBackoff)
	}
	return nil
}

// push queues a batch. It waits for room.
func (c catchUp) push(ctx context.Context, it backlog.Item) error {
	l := c.l
	for {
		l.mu.Lock()
		switch {
		case l.source.gen != c.gen:
			l.mu.Unlock()
			watch.Signal(l.queue.Room) // the newer catch-up may wait for it
			return errSuperseded
		case l.history.truncations.Removed(&it):
			l.mu.Unlock()
			return nil
		case l.refusal.votes.Forbid(&it):
			l.mu.Unlock()
			return errVotedToTruncate
		case l.queue.HasRoom(l.a.cfg.LaneBytes, l.a.cfg.GroupBytes):
			l.enqueue(it)
			l.mu.Unlock()
			return nil
		}
		l.mu.Unlock()
		select {
		case <-l.queue.Room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
