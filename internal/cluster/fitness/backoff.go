package fitness

import "time"

const (
	// firstBackoff is short, because any machine may fail once.
	firstBackoff = 5 * time.Second
	// secondBackoff doubles with each further loss. So a node that keeps failing leads at most four times in five minutes.
	secondBackoff  = time.Minute
	longestBackoff = 5 * time.Minute
	// forgetLosses is how long after the last back-off the count starts anew.
	forgetLosses = 15 * time.Minute
	// oneLoss is the time within which the losses of several groups count as one.
	oneLoss = 5 * time.Second
	// backoffPerDelay shortens secondBackoff for an operator who wants leaders back sooner than by default.
	backoffPerDelay = 6
)

// Losses counts how often a node has lost leadership without a plan. After each loss it gets none back for a growing time: it
// looks well between its failures, and its broker may keep up only as long as it does not lead. The zero value has none.
type Losses struct {
	count      int
	last, ends time.Time
}

// Add returns the losses with one more, unless that is part of the last one or older. delay is raft.leader_rebalance_delay.
func (l Losses) Add(at time.Time, delay time.Duration) Losses {
	if at.Sub(l.last) < oneLoss {
		return l
	}

	count, backoff := l.Count(at)+1, min(firstBackoff, delay)
	if count > 1 {
		backoff = min(secondBackoff, backoffPerDelay*max(delay, time.Second))
	}
	for range count - 2 {
		backoff = min(2*backoff, longestBackoff)
	}
	return Losses{count: count, last: at, ends: at.Add(backoff)}
}

// Count returns the number of losses that are not forgotten.
func (l Losses) Count(now time.Time) int {
	if now.Sub(l.ends) > forgetLosses {
		return 0
	}
	return l.count
}

// Backoff returns the time until the node may be given leadership again.
func (l Losses) Backoff(now time.Time) time.Duration { return max(0, l.ends.Sub(now)) }
