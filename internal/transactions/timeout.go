package transactions

import (
	"context"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/watch"
)

// Kafka's defaults of the cleanup intervals.
const (
	abortInterval  = 10 * time.Second
	removeInterval = time.Hour
)

// cleanupInterval returns how long after a deadline Kafka may act on it, because it only looks now and then. Applications rely
// on that time without knowing it. They always get all of it here, so that nothing fails that can succeed on Kafka.
func (c *Transactions) cleanupInterval(setting string, unset time.Duration) time.Duration {
	ms, err := strconv.ParseInt(c.cfg.BrokerSettings()[setting], 10, 32)
	if err != nil || ms <= 0 {
		return unset
	}
	return time.Duration(ms) * time.Millisecond
}

// startTimeout starts the timer of an id's open transaction. A new coordinator restarts the full timeout. follow stops the timer.
// c.mu is held.
func (c *Transactions) startTimeout(t *tracked, timeout time.Duration) {
	ctx := c.leading
	number := t.number
	grace := c.cleanupInterval(synonyms.TransactionAbortInterval, abortInterval)

	t.timeout = time.AfterFunc(timeout+grace, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.leading == ctx {
			c.wg.Go(func() { c.timeOut(ctx, t.id, number, timeout) })
		}
	})
}

// timeOut aborts a transaction if it is still open.
func (c *Transactions) timeOut(ctx context.Context, id string, number uint64, timeout time.Duration) {
	for range watch.Polls(ctx, retryEvery) {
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
