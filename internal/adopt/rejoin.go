package adopt

import "time"

// After Lockstep takes over a running broker's clients, every consumer group is empty, and would wait for
// group.initial.rebalance.delay.ms. The members are already running and all reconnect at once, so the delay is shortened.
const (
	rejoinDelay  = 300 * time.Millisecond // the coordinator waits again as long as more members come
	rejoinWithin = 30 * time.Second
)

// InitialRebalanceDelay returns how long an empty consumer group waits for more members. Any goroutine.
func (a *Adopter) InitialRebalanceDelay(configured time.Duration, now time.Time) time.Duration {
	if now.Before(a.rejoinUntil.Get()) {
		return min(configured, rejoinDelay)
	}
	return configured
}
