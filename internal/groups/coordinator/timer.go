package coordinator

import "time"

// deadlineTimer calls a function when a deadline has passed. Resetting or stopping it also cancels a callback that has already fired
// and is waiting for the lock, because the callback checks the deadline again.
type deadlineTimer struct {
	deadline time.Time // zero if the timer is not set
	timer    *time.Timer
}

// newTimer returns a stopped timer. onExpiry runs with the lock held, while the group has no proposal in flight.
func (c *Coordinator) newTimer(name string, onExpiry func(g *group)) *deadlineTimer {
	t := new(deadlineTimer)
	t.timer = time.AfterFunc(time.Hour, func() {
		c.withGroup(name, func(g *group) {
			if g != nil && !t.deadline.IsZero() && !time.Now().Before(t.deadline) {
				t.deadline = time.Time{}
				onExpiry(g)
				c.dropIfUnused(g)
			}
		}, func() {})
	})
	t.timer.Stop()
	return t
}

func (t *deadlineTimer) set(d time.Duration) {
	t.deadline = time.Now().Add(d)
	t.timer.Reset(d)
}

func (t *deadlineTimer) stop() {
	t.deadline = time.Time{}
	t.timer.Stop()
}

func (t *deadlineTimer) isSet() bool { return !t.deadline.IsZero() }
