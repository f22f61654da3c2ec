package transactions

import (
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// While a follower asks for it, a transactional batch that arrives after the first third of a period is acknowledged at its end.
// So producers keep about a third of their rate, whatever the follower says.
//
//   - The batch itself is appended at once. If it waited, it could miss an abort, and join the producer's next transaction.
//   - A delay in proportion to each batch's time would not do: several producers would still keep the leader's broker busy.
//   - All leaders use one clock, or a transaction with several of them would always wait for one.

const (
	throttlePeriod = 750 * time.Millisecond
	throttleOpen   = throttlePeriod / 3
	// throttleShown is how long status names a follower after a response has waited for it.
	throttleShown = 4 * throttlePeriod
	// maxThrottledBytes bounds the batches whose responses wait. Their requests keep memory that other producers need.
	maxThrottledBytes = 8 << 20
)

// throttled holds responses back. The zero value is ready.
type throttled struct {
	bytes    atomic.Int64
	follower atomic.Int32 // for which a response has last waited
	last     watch.Recent
}

// delay is until when a response waits, and for which follower. The zero value is none.
type delay struct {
	until    time.Time
	follower int32
}

// delayFor returns the delay of a batch that arrives now.
func (c *Transactions) delayFor(group uint32, id string, tp fsm.TP, deadline time.Time) delay {
	follower, clock := c.view.Throttled(group, tp)
	phase := clock.Sub(clock.Truncate(throttlePeriod))
	if follower == 0 || phase < throttleOpen {
		return delay{}
	}

	wait := throttlePeriod - phase
	if wait > time.Until(deadline)/2 || !c.hasTimeFor(id, clock, wait) {
		return delay{}
	}
	return delay{time.Now().Add(wait), follower}
}

// hasTimeFor reports whether a wait ends within the first quarter of the transaction's timeout. Later it could cause an abort.
// now is the coordinator's time.
func (c *Transactions) hasTimeFor(id string, now time.Time, wait time.Duration) (has bool) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		t := ts.Named(id)
		if t == nil {
			return
		}

		var age time.Duration // 0 if this node's catalog does not have the transaction yet
		if t.State == txnids.TransactionOpen {
			age = max(now.Sub(time.UnixMilli(t.BeganMs)), 0)
		}
		has = age+wait <= time.Duration(t.TimeoutMs)*time.Millisecond/4
	})
	return has
}

// after calls respond when the delay of a batch of that size is over. It does not block.
func (t *throttled) after(d delay, size int64, respond func()) {
	wait := time.Until(d.until)
	if wait <= 0 || t.bytes.Load()+size > maxThrottledBytes {
		respond()
		return
	}

	t.bytes.Add(size)
	t.follower.Store(d.follower)
	t.last.Note()
	time.AfterFunc(wait, func() {
		t.bytes.Add(-size)
		respond()
	})
}

func (t *throttled) findings() []finding.Finding {
	if !t.last.Within(throttleShown) {
		return nil
	}
	return []finding.Finding{finding.New(finding.TransactionsThrottled,
		"it slows transactional producers by up to two thirds, until the broker of node %d has caught up with their partitions", t.follower.Load())}
}
