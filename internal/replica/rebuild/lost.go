package rebuild

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// GivenUp reports whether the local broker has records in any of the ranges, regardless of the quarantine reason.
func (r *Rebuilder) GivenUp(ctx context.Context, ranges fsm.LostRanges) (bool, error) {
	for _, lost := range ranges {
		replica := r.Replicas.Find(lost.TP)
		if replica == nil || lost.From >= lost.To {
			continue
		}

		_, found, err := r.Fetcher.FirstRecord(ctx, replica, max(lost.From, replica.Standing().LogStart), lost.To)
		if found || err != nil && !errors.Is(err, broker.ErrNoTopic) {
			return found, err
		}
	}
	return false, nil
}

// checkpointsPassLost returns an error as long as this node's Raft log or spool still has records whose loss was accepted. A
// rebuild must wait, or it would write those records into the new replica.
func (r *Rebuilder) checkpointsPassLost(topic uint64) error {
	for _, replica := range r.Replicas.OfTopic(topic) {
		if !isQuarantined(replica) { // only a quarantined partition lets the checkpoint pass its lost offsets
			continue
		}

		mayRewrite, err := replica.MayRewriteLost()
		if err != nil {
			return err
		}
		if mayRewrite {
			return fmt.Errorf("this node's next checkpoint must first pass the lost offsets of partition %d", replica.TP().Partition)
		}
	}
	return nil
}
