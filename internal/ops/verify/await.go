package verify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/admin"
)

// awaitCommitted waits until every node's state machine and broker have what was
// committed when the comparison began. A node that takes too long is behind.
func (r *run) awaitCommitted(ctx context.Context, fsms map[int32]state) error {
	for _, p := range r.parts {
		for _, n := range r.replicaNodes(p) {
			p.run.lateWhy[n.id] = "not asked yet"
		}
	}
	late := r.askLate(ctx, fsms)

	// The wait begins only now: asking about thousands of partitions may take longer than all of it.
	deadline := time.After(r.cfg.Wait)
	tick := time.Tick(pollInterval)
	for late {
		r.progressWaiting()
		select {
		case <-tick:
		case <-deadline:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}

		now, err := r.readPartitions(ctx)
		if err != nil {
			return err
		}
		r.dropDeleted(now)
		r.mark(now)
		late = r.askLate(ctx, now)
	}
	return nil
}

// askLate asks about the replicas that were behind, and reports whether one still is.
func (r *run) askLate(ctx context.Context, fsms map[int32]state) bool {
	behind := slices.DeleteFunc(r.sorted(), func(p *Partition) bool { return !p.isLate() })
	_ = r.forEach(ctx, behind, endsQuery, func(p *Partition, ahead readAhead) error { // errors are in lateWhy
		for _, n := range r.replicaNodes(p) {
			if p.run.lateWhy[n.id] == "" {
				continue
			}

			delete(p.run.lateWhy, n.id)
			if why := r.late(ctx, n, p, fsms[n.id][key{p.TopicID, p.Partition}], ahead); why != "" {
				p.run.lateWhy[n.id] = why
			}
		}
		return nil
	})
	return slices.ContainsFunc(behind, (*Partition).isLate)
}

func (p *Partition) isLate() bool { return len(p.run.lateWhy) > 0 }

// late returns why a node's replica is behind, or "" if it has caught up.
func (r *run) late(ctx context.Context, n target, p *Partition, i admin.PartitionInfo, ahead readAhead) string {
	if i.Topic == "" && p.run.committed > 0 {
		return "its state machine does not have the partition yet"
	}
	if i.End < p.run.committed {
		return fmt.Sprintf("its state machine ends at %d of %d", i.End, p.run.committed)
	}
	ends, err := r.logEnds(ctx, n, p, ahead)
	switch {
	case err != nil:
		return err.Error()
	case ends.End < p.run.committed:
		return fmt.Sprintf("its broker's log ends at %d of %d", ends.End, p.run.committed)
	case ends.Start < p.run.start && !i.KeepsDeleted:
		return fmt.Sprintf("its broker still has the deleted records from offset %d to %d", ends.Start, p.run.start-1)
	}
	return ""
}
