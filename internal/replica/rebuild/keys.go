package rebuild

import (
	"context"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

// OnlyHere returns the offsets of the last records of keys that only the local broker may have.
func (r *Rebuilder) OnlyHere(ctx context.Context, tp fsm.TP) (*repair.Offsets, error) {
	replica := r.Replicas.Find(tp)
	if replica == nil {
		return new(repair.Offsets), nil
	}

	// A replica whose files have returned never counts as stale, because the peers compared their keys without those files.
	stored, _ := r.Notes.Returned.Get(tp)
	stale := repair.CauseOf(replica.Standing().Fault) == repair.CauseOutdated && stored.Returns == 0

	return r.Fetcher.OnlyHere(ctx, replica, stale)
}

// CompareKeys returns how the last values of a partition's keys differ between the local broker and another node's, nil if they do
// not.
func (r *Rebuilder) CompareKeys(ctx context.Context, tp fsm.TP, node int32) (*repair.KeyDifference, error) {
	replica := r.Replicas.Find(tp)
	if replica == nil {
		return nil, ErrNotOpen
	}
	return r.Fetcher.CompareKeys(ctx, replica, node)
}

// QuarantineConflicts resolves a topic's key conflicts in favor of the other brokers, by quarantining the local replicas. If it
// has quarantined a replica, it returns the topic's id.
func (r *Rebuilder) QuarantineConflicts(topic string) (id uint64, quarantined bool) {
	for _, c := range r.Replicas.Conflicts() {
		replica := r.Replicas.Find(c.TP())
		if c.Topic == topic && replica != nil && r.Fetcher.ResolveAgainstLocal(replica) {
			id = c.TopicID
			quarantined = true
		}
	}
	return id, quarantined
}

// Scrub reports on the scrub, with the key conflicts that it has found. It may be called before the applier is open.
func (r *Rebuilder) Scrub() repair.ScrubStatus {
	status := r.Scrubber.Status()
	status.ListConflicts(slices.Values(r.Replicas.Conflicts()))
	return status
}
