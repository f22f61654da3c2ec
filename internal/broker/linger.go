package broker

import (
	"time"

	"lockstep/internal/sys/watch"
)

// The overhead of one Produce request equals that of ten to twenty more partitions in it. So a batch that nobody waits for
// (Append.MayWait) lingers: it goes with the next request that is sent for another reason, or when there has been none for
// Config.Linger. A transaction's batches and markers never linger: each transaction needs its own requests, and an awaited batch
// would wait behind all of them.
//
// Lingering batches slow down the request that carries them. So they are sent on their own once they reach these limits, which
// bound what they add to an awaited request.
const (
	maxLingering   = 32
	maxLingerBytes = 512 << 10
)

// Hurry flushes all lingering batches. It does not block, and calls no callback.
func (s *Session) Hurry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.order) == 0 {
		return
	}
	for _, q := range s.order {
		for i := range q.items {
			q.items[i].due = time.Time{}
		}
	}
	watch.Signal(s.wake)
}

// lingerLeft returns how much longer the queued batches may wait: 0 if a request is due, or
// nothing is queued. It looks at no more than maxLingering of them. The caller holds mu.
func (s *Session) lingerLeft() time.Duration {
	var first time.Time
	lingering := 0
	size := 0
	for _, q := range s.order {
		for i := range q.items {
			p := &q.items[i]
			lingering++
			size += p.size()
			if p.due.IsZero() || lingering >= maxLingering || size >= maxLingerBytes {
				return 0
			}
			if first.IsZero() || p.due.Before(first) {
				first = p.due
			}
		}
	}
	if lingering == 0 {
		return 0
	}
	return max(time.Until(first), 0)
}
