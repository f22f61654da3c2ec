package adopt

import "time"

// After a takeover every consumer group is empty, and would wait group.initial.rebalance.delay.ms for
// members that are still starting. But its members are running, and the node lets them in all at once.
const (
	rejoinDelay  = 300 * time.Millisecond // the coordinator waits again as long as more members come
	rejoinWithin = 30 * time.Second
)

// InitialRebalanceDelay returns how long an empty consumer group waits for more members. Any goroutine.
func (c *Adopter) InitialRebalanceDelay(configured time.Duration, now time.Time) time.Duration {
	if now.Before(c.rejoinUntil.Get()) {
		return min(configured, rejoinDelay)
	}
	return configured
}
