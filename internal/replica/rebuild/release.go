package rebuild

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
)

// A quarantine ends without a rebuild if the broker has lost the replica, or has other files in its place.

// refillAgainAfter is the backoff for refilling a replica that stays empty, as when the broker rejects the first batch.
const refillAgainAfter = time.Minute

// refills remembers the replicas whose quarantine has recently ended because they were empty.
type refills struct {
	mu sync.Mutex
	at map[repair.Replica]time.Time
}

func (f *refills) note(replica repair.Replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at == nil {
		f.at = make(map[repair.Replica]time.Time)
	}
	f.at[replica] = time.Now()
}

// due returns those of the replicas that are quarantined, and may be refilled now.
func (f *refills) due(all []repair.Replica) []repair.Replica {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.at, func(_ repair.Replica, at time.Time) bool { return time.Since(at) > refillAgainAfter })
	return slices.DeleteFunc(all, func(replica repair.Replica) bool {
		_, recent := f.at[replica]
		s := replica.Standing()
		return recent || !s.Quarantined || s.Rebuilding
	})
}

// ReleaseEmpty ends the quarantine of each partition of a topic whose log on the broker ends at offset 0, for example after the
// broker lost its disk. Such a partition is then copied like any lost partition. ReleaseEmpty also ends a quarantine if earlier
// files have returned and replaced the quarantined replica.
func (r *Rebuilder) ReleaseEmpty(ctx context.Context, topic uint64) error {
	if r.Notes.Quarantines.Rebuilding(topic) {
		return nil
	}
	if err := r.releaseReturned(ctx, topic); err != nil {
		return err
	}

	replicas := r.refills.due(r.Replicas.OfTopic(topic))
	if len(replicas) == 0 {
		return nil
	}
	// Create a lost topic first. If the old replica returns, its different topic id identifies it.
	permit, err := r.Topics.Ensure(ctx, replicas[0].TP())
	if _, foreign := errors.AsType[*repair.QuarantineError](err); foreign {
		return nil
	}
	if err != nil {
		return err
	}
	defer permit.Release()
	for _, replica := range replicas {
		if err := r.releaseIfEmpty(ctx, replica); err != nil {
			return err
		}
	}
	return nil
}

func (r *Rebuilder) releaseIfEmpty(ctx context.Context, replica repair.Replica) error {
	tp := replica.TP()
	_, end, err := r.Broker.LogEnd(ctx, replica.Topic(), tp.Partition)
	if err != nil {
		return fmt.Errorf("read the log end offset: %w", err)
	}
	if end > 0 {
		return nil
	}
	if err := r.noteVanished(tp); err != nil {
		return err
	}
	if found, err := r.Notes.Quarantines.End(tp); !found || err != nil {
		return err
	}

	r.Log.Info("a quarantined partition is empty on the broker: ending its quarantine and copying it again",
		"topic", replica.Topic(), "partition", tp.Partition)
	r.refills.note(replica)
	replica.EndQuarantine()
	return nil
}

// noteVanished is called before a quarantine ends because the broker has lost the replica. If the replica's return could not be
// detected by its topic id, the lane must compare the next log that it finds in full.
func (r *Rebuilder) noteVanished(tp fsm.TP) error {
	b, _ := r.Topics.Binding(tp.Topic)
	q, found := r.Notes.Quarantines.Get(tp)
	if !found || b.RemembersQuarantine(tp.Partition, q.Reason) {
		return nil
	}
	return r.Notes.EditReturn(tp, func(s *notes.Return) { s.Suspect = true })
}

// releaseReturned ends those quarantines of a topic that concern a different replica from the one that the broker has now.
func (r *Rebuilder) releaseReturned(ctx context.Context, topic uint64) error {
	bound := false
	for _, replica := range r.Replicas.OfTopic(topic) {
		if !isQuarantined(replica) || bound && !r.quarantinesOtherFiles(replica.TP()) {
			continue
		}

		permit, err := r.Topics.Ensure(ctx, replica.TP())
		if _, foreign := errors.AsType[*repair.QuarantineError](err); foreign {
			return nil
		}
		if err != nil {
			return err
		}
		bound = true

		err = r.releaseIfReturned(replica)
		permit.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Rebuilder) quarantinesOtherFiles(tp fsm.TP) bool {
	b, _ := r.Topics.Binding(tp.Topic)
	stored, _ := r.Notes.Returned.Get(tp)
	q, found := r.Notes.Quarantines.Get(tp)
	return found && (stored.Returns != b.Returns || topics.IsAboutUnboundTopic(q.Reason))
}

func (r *Rebuilder) releaseIfReturned(replica repair.Replica) error {
	tp := replica.TP()
	if !r.quarantinesOtherFiles(tp) || r.Notes.Quarantines.Rebuilding(tp.Topic) {
		return nil
	}

	if err := r.Notes.EditReturn(tp, func(s *notes.Return) { s.Uncompared = true }); err != nil {
		return err
	}
	if _, err := r.Notes.Quarantines.End(tp); err != nil {
		return err
	}

	r.Log.Info("this node's replica has returned to the broker: ending the quarantine, and comparing the replica with the committed log",
		"topic", replica.Topic(), "partition", tp.Partition)
	replica.EndQuarantine()
	return nil
}
