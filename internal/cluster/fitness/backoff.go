package fitness

import "time"

const (
	// firstBackoff is short, because any machine may fail once.
	firstBackoff = 5 * time.Second
	// secondBackoff doubles with each further loss. So a node that keeps failing leads at most four times in five minutes.
	secondBackoff  = time.Minute
	longestBackoff = 5 * time.Minute
	// lossCountResetAfter is how long after the end of the last backoff the count of losses is reset.
	lossCountResetAfter = 15 * time.Minute
	// sameLossWindow is the time within which losses of leadership in several Raft groups count as one.
	sameLossWindow = 5 * time.Second
	// backoffPerDelay caps secondBackoff at this multiple of raft.leader_rebalance_delay, so a short delay also shortens the
	// backoff.
	backoffPerDelay = 6
)

// Losses counts how often a node has lost leadership through a failure. After each loss, the node is not given leadership for a
// growing backoff. The backoff is needed because a flapping node looks healthy between its failures, and its broker may keep up only
// as long as the node does not lead. The zero value has no losses.
type Losses struct {
	count      int
	last, ends time.Time
}

// Add returns l with one more loss, unless that loss is older than the last one or is within sameLossWindow of it. delay is
// raft.leader_rebalance_delay.
func (l Losses) Add(at time.Time, delay time.Duration) Losses {
	if at.Sub(l.last) < sameLossWindow {
		return l
	}

	count := l.Count(at) + 1
	backoff := min(firstBackoff, delay)
	if count > 1 {
		backoff = min(secondBackoff, backoffPerDelay*max(delay, time.Second))
	}
	for range count - 2 {
		backoff = min(2*backoff, longestBackoff)
	}
	return Losses{count: count, last: at, ends: at.Add(backoff)}
}

// Count returns the number of losses since the count was last reset.
func (l Losses) Count(now time.Time) int {
	if now.Sub(l.ends) > lossCountResetAfter {
		return 0
	}
	return l.count
}

// Backoff returns the time until the node may be given leadership again.
func (l Losses) Backoff(now time.Time) time.Duration { return max(0, l.ends.Sub(now)) }
