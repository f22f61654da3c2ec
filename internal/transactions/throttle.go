package transactions

import (
	"context"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// While a follower asks for it, a partition takes transactional batches only in the first third of each period. So producers keep
// about a third of their rate, whatever the follower says. A delay for each batch would not do: many producers would still keep
// the leader's broker busy. All leaders use one clock, or a transaction with several of them would always wait for one.

const (
	throttlePeriod = 750 * time.Millisecond
	throttleOpen   = throttlePeriod / 3
	// throttleShown is how long status names a follower after a batch has waited for it.
	throttleShown = 4 * throttlePeriod
)

// throttled is the follower for which a batch has last waited. The zero value is ready.
type throttled struct {
	follower atomic.Int32
	last     watch.Recent
}

// throttle blocks until the partition takes a batch of the transactional id. The connection's later batches wait behind it.
func (c *Transactions) throttle(ctx context.Context, group uint32, id string, tp fsm.TP, deadline time.Time) {
	follower, clock := c.view.Throttled(group, tp)
	phase := clock.Sub(clock.Truncate(throttlePeriod))
	if follower == 0 || phase < throttleOpen {
		return
	}

	wait := throttlePeriod - phase
	if wait > time.Until(deadline)/2 || !c.hasTimeFor(id, wait) {
		return
	}

	c.throttled.follower.Store(follower)
	c.throttled.last.Note()
	watch.Pause(ctx, wait)
}

// hasTimeFor reports whether a wait ends within the first quarter of the transaction's timeout. Later it could cause an abort.
func (c *Transactions) hasTimeFor(id string, wait time.Duration) (has bool) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		t := ts.Named(id)
		if t == nil {
			return
		}

		var age time.Duration // 0 if this node's catalog does not have the transaction yet
		if t.State == txnids.TransactionOpen {
			age = max(time.Since(time.UnixMilli(t.BeganMs)), 0)
		}
		has = age+wait <= time.Duration(t.TimeoutMs)*time.Millisecond/4
	})
	return has
}

func (t *throttled) findings() []finding.Finding {
	if !t.last.Within(throttleShown) {
		return nil
	}
	return []finding.Finding{finding.New(finding.TransactionsThrottled,
		"it slows transactional producers by up to two thirds, until the broker of node %d has caught up with their partitions", t.follower.Load())}
}
