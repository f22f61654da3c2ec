package rebuild

import (
	"context"
	"time"

	"lockstep/internal/replica/repair"
)

// A quarantine keeps a wrong replica from being served, and preserves it for diagnosis. A replica that is merely outdated, or has
// no records, is not worth preserving, and is called dispensable.

// Dispensable returns the partitions of a topic whose replica on this broker is outdated or holds no record.
func (r *Rebuilder) Dispensable(ctx context.Context, topic uint64) (partitions []int32) {
	for _, replica := range r.Replicas.OfTopic(topic) {
		if r.isDispensable(ctx, replica) {
			partitions = append(partitions, replica.TP().Partition)
		}
	}
	return partitions
}

func (r *Rebuilder) isDispensable(ctx context.Context, replica repair.Replica) bool {
	if repair.CauseOf(replica.Standing().Fault) == repair.CauseOutdated {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	start, end, err := r.Broker.LogEnd(ctx, replica.Topic(), replica.TP().Partition)
	return err == nil && start == end
}
