package repair

import (
	"context"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/throttle"
)

// Replay is the last part of a copy, whose batches this node has on its own disk. It is throttled and reported like the rest of
// the copy. CopyConfig.BytesPerSecond does not apply, because a replay would never end if producers wrote faster than that limit.
// A nil Replay admits everything.
type Replay struct{ run *copyRun }

// BeginReplay starts a Replay, which appears in Progress until End is called. Only one goroutine may use the Replay.
func (f *Fetcher) BeginReplay(p CopyTarget, from int64, want *fsm.Partition) *Replay {
	r := &copyRun{fetcher: f, p: p, want: want, local: true}
	r.register(from)
	r.showPeer(f.cfg.Self, "")
	return &Replay{r}
}

// Admit waits until the broker may get the next item.
func (r *Replay) Admit(ctx context.Context, it partlog.Item) error {
	if r == nil {
		return nil
	}
	if err := r.run.admit(ctx, it.Batch); err != nil {
		return err
	}

	cost := throttle.Cost(it.Length, int64(it.Count))
	r.run.showBytes(it.Length)
	r.run.showSample(sample{offsets: int64(it.Count), cost: cost, bytes: int64(it.Length)})
	r.run.showAt(it.End(), cost)
	return nil
}

// End removes the Replay from the progress.
func (r *Replay) End() {
	if r != nil {
		r.run.unregister()
	}
}
