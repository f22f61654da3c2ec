package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/logindex"
	"lockstep/internal/sys/watch"
)

// replayLog queues the partition's batches that follow the state in r, until the lane can follow the feeder again. It locates the
// batches through the feeder's index, and reads no other part of the Raft log.
func (c catchUp) replayLog(ctx context.Context, r *resume) error {
	f := c.l.f
	for {
		after := r.reached(c.l.tp).index
		rejoined, err := c.rejoin(after)
		if rejoined || err != nil {
			return err
		}

		refs, err := f.index.After(c.l.tp, after)
		for i := 0; i < len(refs) && err == nil; i++ {
			err = c.replay(ctx, r, &refs[i])
		}
		if errors.Is(err, logindex.ErrTrimmed) || f.log.Gone(err) {
			return fmt.Errorf("%w: %w", errGone, err)
		}
		if err != nil {
			return err
		}
	}
}

// replay queues one item of the Raft log. It reads the batch last, so that a lane that waits takes no memory.
func (c catchUp) replay(ctx context.Context, r *resume, ref *logindex.Ref) error {
	f := c.l.f
	if err := c.throttleRefill(ctx, r, &backlog.Item{Item: ref.Item.Item, Index: ref.Command.Index}); err != nil {
		return err
	}
	if err := c.awaitRoom(ctx); err != nil {
		return err
	}

	end, err := f.reads.Begin(ctx, ref.Length)
	if err != nil {
		return err
	}
	defer end()

	item, err := ref.Read(f.log)
	if err != nil {
		return fmt.Errorf("read entry %d again: %w", ref.Command.Index, err)
	}
	if err := c.push(ctx, backlog.Committed(&item)); err != nil {
		return err
	}
	r.read = &readPosition{index: ref.Command.Index, offset: ref.End()}
	return c.awaitGroupMemory(ctx)
}

// awaitGroupMemory waits until the batch that was just queued fits in the Raft group's memory limit, or has reached the broker. A
// catch-up calls it before it lets the next lane read. An empty queue always accepts one batch, so thousands of lanes could
// otherwise exceed the limit by one batch each.
func (c catchUp) awaitGroupMemory(ctx context.Context) error {
	if c.l.f.load.Memory() > c.l.a.cfg.GroupBytes {
		return c.awaitRoom(ctx)
	}
	return nil
}

// awaitRoom waits until the lane's queue has room.
func (c catchUp) awaitRoom(ctx context.Context) error {
	l := c.l
	for {
		l.mu.Lock()
		superseded := l.source.gen != c.gen
		room := l.queue.HasRoom(l.a.cfg.LaneBytes, l.a.cfg.GroupBytes)
		l.mu.Unlock()

		if superseded {
			watch.Signal(l.queue.Room) // the newer catch-up may wait for it
			return errSuperseded
		}
		if room {
			return nil
		}

		select {
		case <-l.queue.Room:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// rejoin switches the lane back to the feeder, if the feeder has dispatched no batch of the partition since the entry at index
// after.
func (c catchUp) rejoin(after uint64) (bool, error) {
	l, f := c.l, c.l.f
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case after > f.cursor: // a leader's snapshot was installed, and the feeder will restart this lane
		return false, errSuperseded
	case !f.index.EndsBy(l.tp, after):
		return false, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.source.gen != c.gen {
		return false, errSuperseded
	}
	l.source.following = true
	if len(l.queue.Waiting) == 0 && l.queue.Load.Bytes == 0 {
		l.progress.oldest = 0
		l.unblock()
	}
	return true, nil
}
