package apply

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

const lookAgainAfter = 50 * time.Millisecond

// AwaitAll returns when the broker has every batch that was committed before the call, in a correct replica. It may not return
// while producers write.
func (a *Applier) AwaitAll(ctx context.Context) error {
	since := make(map[uint32]repair.Moment, len(a.feeders))
	for id, f := range a.feeders {
		since[id] = f.now()
	}
	// The partitions are listed afterwards, because the entries that are still unread may open more.
	for id, f := range a.feeders {
		for !f.isCurrentAt(since[id]) {
			if !watch.Pause(ctx, lookAgainAfter) {
				return fmt.Errorf("this node may be missing entries of Raft group %d; lockstep status says why: %w", id, context.Cause(ctx))
			}
		}
	}

	behind := scrubHost{a}.Partitions()
	for {
		behind = slices.DeleteFunc(behind, func(p repair.ScrubTarget) bool {
			r := p.(repairLane)
			end := r.Stability().End // zero if the topic was deleted
			return end == 0 || r.l.ready(end)
		})
		if len(behind) == 0 {
			return nil
		}
		if !watch.Pause(ctx, lookAgainAfter) {
			return fmt.Errorf("the broker is missing records of %s/%d and of %d other partitions; lockstep status says why: %w",
				behind[0].Topic(), behind[0].TP().Partition, len(behind)-1, context.Cause(ctx))
		}
	}
}

func (f *feeder) isCurrentAt(m repair.Moment) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hasReadUpTo(m)
}
