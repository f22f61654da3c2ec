package catchup

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/logindex"
)

// readRaftLog pushes the partition's batches that follow a position, until the lane has rejoined the feeder. It locates the batches
// through the index, and reads no other part of the Raft log.
func (r *Reader) readRaftLog(ctx context.Context, at *Position) error {
	for {
		after, _ := at.Reached()
		rejoined, err := r.Lane.Rejoin(after)
		if rejoined || err != nil {
			return err
		}

		refs, err := r.Index.After(r.Replica.TP(), after)
		for i := 0; i < len(refs) && err == nil; i++ {
			err = r.pushFromLog(ctx, at, &refs[i])
		}
		if errors.Is(err, logindex.ErrTrimmed) || r.Log.Gone(err) {
			return fmt.Errorf("%w: %w", errTrimmed, err)
		}
		if err != nil {
			return err
		}
	}
}

// pushFromLog pushes one item of the Raft log. It reads the batch last, so that a lane that waits takes no memory.
func (r *Reader) pushFromLog(ctx context.Context, at *Position, ref *logindex.Ref) error {
	if at.LostFrom != nil && ref.End() > *at.LostFrom { // a broker that only lags is not throttled
		if err := r.Lane.Throttle(ctx, &ref.Item.Item); err != nil {
			return err
		}
	}
	if err := r.Lane.AwaitRoom(ctx); err != nil {
		return err
	}

	end, err := r.LogReads.Begin(ctx, ref.Length)
	if err != nil {
		return err
	}
	defer end()

	item, err := ref.Read(r.Log)
	if err != nil {
		return fmt.Errorf("read entry %d again: %w", ref.Command.Index, err)
	}
	if err := r.Lane.Push(ctx, backlog.Committed(&item)); err != nil {
		return err
	}
	at.read = readEntry{index: ref.Command.Index, offset: ref.End()}
	return r.Lane.AwaitMemory(ctx)
}
