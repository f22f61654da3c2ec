package broker

import "time"

// A request can carry the batches or markers of only one transaction. Partitions that work off a backlog at
// their own pace drift to different transactions, and then every item needs its own request. The other brokers
// needed fewer requests, so this broker might never catch up. Therefore an item waits for its producer's
// earlier items in other partitions, which realigns the partitions.

const (
	// nextItemWithin is how soon after a response the applier queues the next item of a partition with a backlog.
	nextItemWithin = time.Millisecond
	// patience bounds an item's wait, in requests for each partition with queued batches. A partition that is far
	// behind then slows the others, and does not stop them.
	patience = 4
)

// lagging is what a session knows of partitions that are behind. The session's mu guards it.
type lagging struct {
	earliest map[int64]int // by producer, the lowest Append.Step queued or in flight; see findLagging
	awaited  bool          // an item waits for a lagging partition

	// The last response about a transaction. The next items of its partitions are about to be queued.
	producer  int64
	step      int
	responded time.Time
}

func (l *lagging) note(producer int64, step int) {
	if first, ok := l.earliest[producer]; ok && first <= step {
		return
	}
	if l.earliest == nil {
		l.earliest = make(map[int64]int)
	}
	l.earliest[producer] = step
}

// noteResponse reports whether an item may have waited for this request.
func (l *lagging) noteResponse(r *request, now time.Time) bool {
	if r.id.role == ordinary {
		return false
	}
	l.producer = r.id.Producer
	l.step = r.step
	l.responded = now
	return l.awaited
}

// findLagging prepares waitsForLagging. If a wait can end by timeout, it returns the time left.
func (s *Session) findLagging(now time.Time) (again time.Duration) {
	l := &s.lagging
	clear(l.earliest)
	l.awaited = false
	for _, q := range s.order {
		if p := &q.items[0]; p.id.role != ordinary {
			l.note(p.id.Producer, p.step)
		}
	}
	if len(l.earliest) == 0 {
		return 0
	}
	for _, r := range s.inflight {
		if r.id.role != ordinary {
			l.note(r.id.Producer, r.step)
		}
	}
	if again = l.responded.Add(nextItemWithin).Sub(now); again > 0 {
		l.note(l.producer, l.step+1)
	}
	return max(again, 0)
}

// waitsForLagging reports whether a partition stays out of the next request.
func (s *Session) waitsForLagging(q *partitionQueue) bool {
	p := &q.items[0]
	if p.id.role == ordinary || p.step <= s.lagging.earliest[p.id.Producer] || q.passed >= patience*len(s.order) {
		return false
	}
	s.lagging.awaited = true
	return true
}
