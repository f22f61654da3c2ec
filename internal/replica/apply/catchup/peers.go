package catchup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// The pauses of a copy that makes no progress.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// copyFromPeers copies from at.Next up to the log end offset of want. After an error it pauses and retries.
func (r *Reader) copyFromPeers(ctx context.Context, at *Position, want *fsm.Partition) error {
	backoff := minBackoff
	for at.Next < want.NextOffset {
		before := at.Next
		failpoint.Hit(failpoint.CopyBefore)
		err := r.Peers.Fill(ctx, r.Replica, at.Next, at.Last, want, func(base int64, b kafkawire.Batch) error {
			return r.pushCopied(ctx, at, want, base, b)
		})
		_, wrong := errors.AsType[*repair.QuarantineError](err)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case wrong, errors.Is(err, ErrSuperseded):
			return err
		case err == nil && at.Next < want.NextOffset:
			err = fmt.Errorf("the copy ended at offset %d", at.Next)
		case err == nil:
			failpoint.Hit(failpoint.CopyAfter)
			r.Replica.ShowCopyError("")
			return nil
		}

		if at.Next > before {
			backoff = minBackoff
		}
		r.Replica.ShowCopyError(err.Error())
		r.Logger.Debug("a copy from a peer's broker is stalled", "topic", r.Replica.Topic(), "partition", r.Replica.TP().Partition, "reason", err)
		if !watch.Pause(ctx, backoff) {
			return context.Cause(ctx)
		}
		backoff = min(2*backoff, maxBackoff)
	}
	return nil
}

func (r *Reader) pushCopied(ctx context.Context, at *Position, want *fsm.Partition, base int64, b kafkawire.Batch) error {
	if base != at.Next {
		return fmt.Errorf("a copy continues at offset %d, not %d", base, at.Next)
	}
	it := backlog.Copied(max(at.Index, 1), partlog.Of(b))
	it.Base = base
	if it.End() == want.NextOffset {
		it.Stable = backlog.KnownStable(want.StableOffset())
	}
	if err := r.Lane.Push(ctx, it); err != nil {
		return err
	}

	at.Next = it.End()
	at.Last = repair.WithoutRecords(it.Batch)
	r.Lane.NoteRefilled(len(b))
	failpoint.Hit(failpoint.CopyPushed)
	return r.Lane.AwaitMemory(ctx)
}
