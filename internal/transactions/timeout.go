package transactions

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/watch"
)

// startTimeout starts the timer of an id's open transaction. A new coordinator restarts the full timeout. follow stops the timer.
// c.mu is held.
func (c *Transactions) startTimeout(t *tracked, timeout time.Duration) {
	ctx, number := c.leading, t.number
	t.timeout = time.AfterFunc(timeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.leading == ctx {
			c.wg.Go(func() { c.timeOut(ctx, t.id, number, timeout) })
		}
	})
}

// timeOut aborts a transaction if it is still open.
func (c *Transactions) timeOut(ctx context.Context, id string, number uint64, timeout time.Duration) {
	for ok := true; ok; ok = watch.Pause(ctx, retryEvery) {
		aborted, err := c.submit(ctx, fsm.KindAbortTransaction, txnids.AbortTransaction{Number: number, TimedOut: true})
		if aborted {
			c.counts.timeouts.Add(1)
			c.log.Info("aborted a transaction at its timeout", "transactional-id", hclog.Quote(id), "timeout", timeout.String())
		}
		if err == nil {
			c.followID(id)
			return
		}
	}
}
