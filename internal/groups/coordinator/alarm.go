package coordinator

import "time"

// alarm calls a function when a deadline has passed. Every heartbeat sets it again. If the
// timer has fired by then, its call sees the new deadline and does nothing.
type alarm struct {
	due   time.Time // zero: none
	timer *time.Timer
}

// newAlarm returns an unset alarm. It calls ring with the lock held and no proposal of the group in flight.
func (c *Coordinator) newAlarm(name string, ring func(g *group)) *alarm {
	a := new(alarm)
	a.timer = time.AfterFunc(time.Hour, func() {
		c.withGroup(name, func(g *group) {
			if g != nil && !a.due.IsZero() && !time.Now().Before(a.due) {
				a.due = time.Time{}
				ring(g)
				c.dropUnused(g)
			}
		}, func() {})
	})
	a.timer.Stop()
	return a
}

func (a *alarm) set(d time.Duration) {
	a.due = time.Now().Add(d)
	a.timer.Reset(d)
}

func (a *alarm) stop() {
	a.due = time.Time{}
	a.timer.Stop()
}

func (a *alarm) isSet() bool { return !a.due.IsZero() }
