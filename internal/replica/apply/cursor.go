package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/watch"
)

// A lane's phases get all batches from nextBatches, whatever their source. This file switches between the sources.

// source says who fills a lane's queue.
type source int

const (
	noSource         source = iota // nobody, until the lane starts over at the checkpoint
	fromFeeder                     // the feeder, as it reads each committed entry; see input.go
	fromCatchUp                    // a catchup.Reader, which reads the Raft log, the spool or a peer's broker
	fromSegmentFiles               // nobody, while the broker loads the topic from files; see segments.go
)

// batchCursor is where a lane's next batch comes from.
type batchCursor struct {
	source source
	entry  uint64             // the newest Raft entry from which the feeder has given the lane a batch
	resume *catchup.Position  // where the catch-up will begin; nil if it runs already, or the source is another
	gen    uint64             // number of the newest catch-up; only that one may push
	cancel context.CancelFunc // ends the running catch-up; nil if there was none
}

// stop detaches the lane from the feeder and cancels the catch-up.
func (c *batchCursor) stop() {
	c.source = noSource
	c.resume = nil
	c.gen++
	if c.cancel != nil {
		c.cancel()
	}
}

// catchUpFrom makes a catch-up the source. It begins with the next readAhead.
func (c *batchCursor) catchUpFrom(at *catchup.Position) {
	c.source = fromCatchUp
	c.resume = at
}

// begin returns the pending catch-up's context, start position and number. The caller calls cancel when it ends.
func (c *batchCursor) begin(parent context.Context) (ctx context.Context, cancel context.CancelFunc, from *catchup.Position, gen uint64) {
	from = c.resume
	c.resume = nil
	c.gen++
	ctx, c.cancel = context.WithCancel(parent)
	return ctx, c.cancel, from, c.gen
}

// nextBatches removes the batches that have arrived, in the order of the log. They count as used memory until they are released.
// requests.wake is signalled when there are more.
func (l *lane) nextBatches() []backlog.Item {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests.due() {
		return nil
	}
	return l.queue.Take()
}

// readAhead starts the catch-up if one is pending and the lane's queue has room. The catch-up outlives the connection to the broker.
func (l *lane) readAhead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cursor.resume == nil || l.queue.Load.Bytes > l.a.cfg.LaneBytes/2 {
		return
	}
	ctx, cancel, from, gen := l.cursor.begin(l.ctx)
	l.a.wg.Go(func() {
		defer cancel()
		catchUp{l, gen}.run(ctx, from)
	})
}

// enqueue queues a batch and wakes the lane's goroutine. l.mu is held.
func (l *lane) enqueue(it backlog.Item) {
	l.queue.Push(it)
	l.progress.queue(&it)
	watch.Signal(l.requests.wake)
}

// stopInput drops the queue, and leaves the lane without a source. Batches that the pipe has taken still count as load. l.mu is held.
func (l *lane) stopInput() {
	l.queue.Drop(0)
	l.cursor.stop()
}

// dropAllBatches is stopInput for a pipe that has dropped its batches too. l.mu is held.
func (l *lane) dropAllBatches() {
	l.stopInput()
	l.queue.Release(l.queue.Load)
}

// catchUp implements catchup.Lane.
type catchUp struct {
	l   *lane
	gen uint64 // its number; only the lane's newest catch-up may push
}

func (c catchUp) run(ctx context.Context, from *catchup.Position) {
	l := c.l
	if from.Last == nil && from.Next < from.End() {
		from.Last = l.lastOfFlatPart(from.Next)
	}

	reader := catchup.Reader{Sources: &l.f.sources, Peers: l.a.fetcher, Lane: c, Replica: repairLane{l}, Logger: l.a.log}
	err := reader.Run(ctx, from)
	if err == nil || errors.Is(err, catchup.ErrSuperseded) || ctx.Err() != nil {
		return
	}
	if wrong, is := errors.AsType[*repair.QuarantineError](err); is {
		l.startQuarantine(wrong.Reason)
		return
	}
	l.a.cancel(err)
}

func (c catchUp) AwaitRoom(ctx context.Context) error { return c.offerUntilTaken(ctx, nil) }

func (c catchUp) Push(ctx context.Context, it backlog.Item) error { return c.offerUntilTaken(ctx, &it) }

func (c catchUp) offerUntilTaken(ctx context.Context, it *backlog.Item) error {
	for {
		if taken, err := c.offer(it); taken || err != nil {
			return err
		}
		select {
		case <-c.l.queue.Room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// offer queues a batch if the queue has room. Without a batch, it only reports whether there is room.
func (c catchUp) offer(it *backlog.Item) (taken bool, err error) {
	l := c.l
	l.mu.Lock()
	defer l.mu.Unlock()
	room := l.queue.HasRoom(l.a.cfg.LaneBytes, l.a.cfg.GroupBytes)
	switch {
	case l.cursor.gen != c.gen:
		watch.Signal(l.queue.Room) // the newer catch-up may wait for it
		return false, catchup.ErrSuperseded
	case it == nil:
		return room, nil
	case l.history.truncations.Removed(it):
		return true, nil
	case l.refusal.votes.Forbid(it):
		return false, errVotedToTruncate
	case room:
		l.enqueue(*it)
	}
	return room, nil
}

func (c catchUp) AwaitMemory(ctx context.Context) error {
	if c.l.f.load.Memory() > c.l.a.cfg.GroupBytes {
		return c.AwaitRoom(ctx)
	}
	return nil
}

func (c catchUp) NoteRefilled(bytes int) { c.l.a.flusher.noteRefilled(bytes) }

// Throttle does not delay a leader's broker, because clients wait for it.
func (c catchUp) Throttle(ctx context.Context, it *partlog.Item) error {
	if !c.l.f.linger.allowed.Load() {
		return nil
	}
	c.NoteRefilled(it.Length)
	return c.l.a.cfg.Refills.Take(ctx, throttle.Cost(it.Length, int64(it.Count)))
}

func (c catchUp) Rejoin(after uint64) (bool, error) {
	l := c.l
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	switch {
	case after > l.f.cursor: // a leader's snapshot was installed, and the feeder will restart this lane
		return false, catchup.ErrSuperseded
	case !l.f.sources.Index.EndsBy(l.tp, after):
		return false, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cursor.gen != c.gen {
		return false, catchup.ErrSuperseded
	}
	l.cursor.source = fromFeeder
	if len(l.queue.Waiting) == 0 && l.queue.Load.Bytes == 0 {
		l.progress.oldest = 0
		l.unblock()
	}
	return true, nil
}

func (c catchUp) SkipToCheckpoint(at *catchup.Position, trimmed error) (*catchup.Position, error) {
	l := c.l
	f := l.f
	reached, _ := at.Reached()
	newest, err := f.checkpoint()
	if err == nil && newest.Index <= reached { // the cached one is older than the trimmed entry
		f.forgetCheckpoint()
		newest, err = f.checkpoint()
	}
	if err != nil {
		return nil, err
	}
	if newest.Index <= at.Index {
		return nil, fmt.Errorf("%w, and the checkpoint is of entry %d", trimmed, newest.Index)
	}

	f.skipIfAhead(l, newest.Index)
	next := c.raiseTarget(at, newest)
	if next == nil {
		l.restartAtCheckpoint(errReconnect)
		return nil, catchup.ErrSuperseded
	}

	f.markIncomplete()
	if next.Next < next.End() && f.spool.BytesAbove(l.tp, next.Next) == 0 {
		l.a.countRecovery(l, PathCopy, "log-end-offset", next.Next, "copied-up-to", next.End())
	}
	return next, nil
}

// raiseTarget makes the lane copy up to a newer checkpoint, and returns the position from which it does so. It returns nil if batches
// that were pushed already have been truncated since.
func (c catchUp) raiseTarget(at *catchup.Position, checkpoint *fsm.Group) *catchup.Position {
	l := c.l
	l.mu.Lock()
	defer l.mu.Unlock()
	index, offset := at.Reached()
	if l.history.truncations.Below(offset, index) {
		return nil
	}

	next := catchup.AtCheckpoint(checkpoint.OnlyPartition(l.tp), l.tp, l.adopted.state, l.history.truncations)
	next.Next = offset
	next.LostFrom = at.LostFrom
	if offset == at.Next {
		next.Last = at.Last
	}

	l.progress.startIndex = checkpoint.Index
	if l.cursor.gen == c.gen && offset < next.End() {
		l.progress.target = next.End()
		l.progress.required = max(l.progress.required, next.End())
	}
	return next
}
