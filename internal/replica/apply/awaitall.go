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

	behind := a.Replicas().Partitions()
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

// AwaitMarkers returns when the local broker has every marker that was committed before the call, and no transaction is open in
// its partitions. away selects the Raft groups to skip, which this node does not host. Any goroutine may call it after Open.
func (a *Applier) AwaitMarkers(ctx context.Context, away func(group uint32) bool) error {
	type awaited struct {
		repairLane
		since repair.Moment
	}
	var all []awaited
	for _, p := range a.Replicas().Partitions() {
		if r := p.(repairLane); !away(r.l.f.id) {
			all = append(all, awaited{r, r.Now()})
		}
	}
	for {
		all = slices.DeleteFunc(all, func(w awaited) bool {
			if !w.ReadUpTo(w.since) {
				return false
			}
			s := w.Stability() // zero if the topic was deleted
			return s.End == 0 || !w.HadTransactions() || s.Stable == s.End && w.l.ready(s.End)
		})
		if len(all) == 0 {
			return nil
		}
		if !watch.Pause(ctx, lookAgainAfter) {
			return fmt.Errorf("the broker may be missing transaction markers of %s/%d and of %d other partitions; lockstep status says why: %w",
				all[0].Topic(), all[0].TP().Partition, len(all)-1, context.Cause(ctx))
		}
	}
}
