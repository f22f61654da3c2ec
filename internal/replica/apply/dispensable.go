package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/replica/repair"
)

// A quarantine keeps a wrong replica from being served, and preserves it for diagnosis. A replica that is merely outdated, or has
// no records, is not worth preserving, and is called dispensable. A replica that the broker has lost needs no quarantine.

// refillAgainAfter is the backoff for refilling a replica that stays empty, as when the broker rejects the first batch.
const refillAgainAfter = time.Minute

// Dispensable returns the partitions of a topic whose replica on this broker is outdated or holds no
// record. Any goroutine may call it after Open.
func (a *Applier) Dispensable(ctx context.Context, topic uint64) (partitions []int32) {
	for _, l := range a.lanesOf(topic) {
		if l.dispensable(ctx) {
			partitions = append(partitions, l.tp.Partition)
		}
	}
	return partitions
}

func (l *lane) dispensable(ctx context.Context) bool {
	if repair.CauseOf(l.quarantineReason()) == repair.CauseOutdated {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	start, end, err := l.a.cfg.Broker.LogEnd(ctx, l.name, l.tp.Partition)
	return err == nil && start == end
}

// quarantineReason returns the reason of the quarantine, also of a pending one; empty if there is none.
func (l *lane) quarantineReason() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shown.state.quarantined() {
		return l.shown.reason
	}
	return l.quarantine.pending
}

// explain completes the report on a replica that is not ready, by saying whether the replica is dispensable or still catching up.
// Another node needs to know this to decide whether it may rebuild its own replica.
func (l *lane) explain(ctx context.Context, p repair.PartitionProof) repair.PartitionProof {
	switch {
	case p.Ready:
	case l.quarantineReason() != "":
		p.Dispensable = l.dispensable(ctx)
	default:
		l.mu.Lock()
		defer l.mu.Unlock()
		p.Filling = l.shown.state != StateRefused && l.shown.state != StateClosed
	}
	return p
}

// ReleaseEmpty ends the quarantine of each partition of a topic whose log on the broker ends at offset 0, for example after the
// broker lost its disk. Such a partition is then copied like any lost partition. ReleaseEmpty also ends a quarantine if earlier
// files have returned and replaced the quarantined replica. Any goroutine may call it after Open.
func (a *Applier) ReleaseEmpty(ctx context.Context, topic uint64) error {
	if a.notes.quarantines.Rebuilding(topic) {
		return nil
	}
	if err := a.releaseReturned(ctx, topic); err != nil {
		return err
	}

	lanes := slices.DeleteFunc(a.lanesOf(topic), func(l *lane) bool { return !l.mayRefill() })
	if len(lanes) == 0 {
		return nil
	}
	// Create a lost topic first. If the old replica returns, its different topic id identifies it.
	permit, err := a.topics.Ensure(ctx, lanes[0].tp)
	if _, foreign := errors.AsType[*repair.QuarantineError](err); foreign {
		return nil
	}
	if err != nil {
		return err
	}
	defer permit.Release()
	for _, l := range lanes {
		if err := l.releaseIfEmpty(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) mayRefill() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shown.state == StateQuarantined && time.Since(l.quarantine.refill) > refillAgainAfter
}

func (l *lane) releaseIfEmpty(ctx context.Context) error {
	_, end, err := l.a.cfg.Broker.LogEnd(ctx, l.name, l.tp.Partition)
	if err != nil {
		return fmt.Errorf("read the log end offset: %w", err)
	}
	if end > 0 {
		return nil
	}
	if err := l.noteVanished(); err != nil {
		return err
	}
	if found, err := l.a.notes.quarantines.End(l.tp); !found || err != nil {
		return err
	}
	l.a.log.Info("a quarantined partition is empty on the broker: ending its quarantine and copying it again",
		"topic", l.name, "partition", l.tp.Partition)
	l.mu.Lock()
	l.quarantine.refill = time.Now()
	l.mu.Unlock()
	l.endQuarantine()
	return nil
}
