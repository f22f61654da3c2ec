package broker

import (
	"time"

	"lockstep/internal/watch"
)

// A broker charges by the request: one costs it as much as ten to twenty further partitions in it.
// So a batch that nobody waits for (Append.MayWait) is a rider: it goes with the next request that
// is sent for another reason, or when there has been none for Config.RiderWait. A transaction's
// batches and markers never are: each transaction needs its own requests, and an awaited batch
// would wait behind all of them.
//
// Riders make that request slower. They go by themselves when there are enough for a request of
// their own, so they never add more than this to one that is awaited.
const (
	maxRiders     = 32
	maxRiderBytes = 512 << 10
)

// Hurry ends the wait of all queued batches. It does not block, and calls no callback.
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

// ridersWait returns how much longer the queued batches may wait: 0 if a request is due, or
// nothing is queued. It looks at no more than maxRiders of them. The caller holds mu.
func (s *Session) ridersWait() time.Duration {
	var first time.Time
	riders, size := 0, 0
	for _, q := range s.order {
		for i := range q.items {
			p := &q.items[i]
			riders, size = riders+1, size+p.size()
			if p.due.IsZero() || riders >= maxRiders || size >= maxRiderBytes {
				return 0
			}
			if first.IsZero() || p.due.Before(first) {
				first = p.due
			}
		}
	}
	if riders == 0 {
		return 0
	}
	return max(time.Until(first), 0)
}
