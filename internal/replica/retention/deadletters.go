package retention

import (
	"cmp"
	"time"

	"lockstep/fsm"
)

// firstDeadLetter returns the lowest record that a share group has yet to write a dead letter for, or the log end offset.
func firstDeadLetter(s *fsm.Group, tp fsm.TP) int64 {
	p := s.Partitions[tp]
	lowest := p.NextOffset
	for _, q := range s.SharePartitions[tp] {
		if first, n := q.DeadLettersFrom(p.LogStart); n > 0 {
			lowest = min(lowest, first)
		}
	}
	return lowest
}

// waitsForDeadLetter reports whether a new log start offset must stop at a record that may still be copied to a dead-letter topic.
// The wait is bounded, because any consumer can cause it by misconfiguring its own group.
func (x *expiry) waitsForDeadLetter(start int64, c Copies) bool {
	if start <= x.deadLetter {
		x.heldSinceMs = 0
		return false
	}

	x.heldSinceMs = cmp.Or(x.heldSinceMs, x.now.wallMs)
	return x.now.wallMs-x.heldSinceMs < maxHoldMs && c.DisksLast(maxHoldMs*time.Millisecond)
}
