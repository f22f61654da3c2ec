package topics

import (
	"context"

	"lockstep/internal/replica/repair"
)

// A topic that is adopted again gets a new id in the catalog, and the old id is deleted. Before that is proposed, the old id
// releases the broker's topic. The release is stored, so that no crash lets the old id append to the log or delete it.

// errReleased quarantines the remaining partitions of a released topic.
var errReleased = repair.CauseOutdated.Errorf("lockstep rebuild has begun to adopt the topic again")

// ReleaseTopic returns when nothing is in flight to the broker's topic, and this topic id will never again append to it or delete it.
func (k *Keeper) ReleaseTopic(ctx context.Context, id uint64) error {
	held, err := k.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer held.Release()

	if err := k.revoke(ctx, id); err != nil {
		return err
	}
	b := held.binding
	b.Name = held.Open.Name
	b.Released = true
	return k.bind(id, b)
}
