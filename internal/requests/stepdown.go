package requests

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/sys/watch"
)

// A leader that has stepped down because of a stalled disk learns the outcome of its batches only when the disk responds again.
// Their producers should not have to wait that long.

const (
	// successorWait bounds the wait for a successor. A client that asks for Metadata too early backs off for longer.
	successorWait = time.Second
	// notIdempotentWait is longer, because such a producer's retry may duplicate the batch. It is that of a node that is cut off.
	notIdempotentWait = 5 * time.Second
)

// releaseAfterStepDown runs until ctx ends.
func (ga *groupAppends) releaseAfterStepDown(ctx context.Context) {
	for {
		steppedDown, changed := ga.group.SteppedDown.Changed()
		if steppedDown {
			ga.awaitSuccessor(ctx)
			ga.release(false)

			select {
			case <-time.After(notIdempotentWait):
				ga.release(true)
			case <-changed:
			case <-ctx.Done():
			}
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (ga *groupAppends) awaitSuccessor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()

	watch.Until(ctx, ga.requests.view.Published, func(published *clientview.Published) bool {
		leader := published.Leaders[ga.group.ID]
		return leader > 0 && leader != ga.requests.cfg.Self
	})
}

// release responds for the batches that wait. all includes those whose outcome is unknown, and whose retry may be a duplicate.
func (ga *groupAppends) release(all bool) {
	for _, a := range ga.deadlines.pending() {
		switch {
		case ga.group.Leading.Get() != nil: // it leads again, and the batch may be of that term
			return
		case ga.group.Withdraw(&a.Batch):
			a.fail(kerr.NotLeaderForPartition.Code, "")
		case a.idempotent || all:
			a.unknown("the leader stepped down while the batch was in flight; it may be committed")
		}
	}
}
