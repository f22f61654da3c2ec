//go:build e2e

package e2e

import "time"

// wrongClock sets the clock of node 2 an hour back, and then right.
func (s *situations) wrongClock() {
	n := s.c.Node(2)
	off := alert{name: "LockstepClockOff", of: n}
	n.SetClock(s.t, -time.Hour)
	s.prom.waitFiring(time.Minute, off)
	s.more()
	n.SetClock(s.t, 0)
	s.prom.waitGone(time.Minute, off)
	s.c.WaitHealthy()
}
