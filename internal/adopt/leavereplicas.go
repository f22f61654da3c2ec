package adopt

import (
	"context"
	"fmt"
	"time"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/watch"
)

const recountEvery = 250 * time.Millisecond

// awaitComplete fails unless the local broker's replicas are complete, or become so in a moment. Once the nodes have stopped,
// nothing fills the broker any more.
func (a *Adopter) awaitComplete(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fitness.MaxCompleteLag)
	defer cancel()

	var why string
	for range watch.Polls(ctx, recountEvery) {
		why = safety.Count(safety.Observe(a.node, a.view.Announcements(), true)).IncompleteReason(a.cfg.Self)
		if why == "" {
			return nil
		}
	}
	return fmt.Errorf("its broker %s; wait with lockstep status --wait, or keep another broker", why)
}
