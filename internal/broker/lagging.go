package broker

import "time"

// Only the items of one transaction share a request. Lanes that work off a backlog each at its own
// pace drift to different transactions, and then every item needs a request of its own. That is more
// than the other brokers needed, so such a broker might never catch up. Therefore an item waits for
// its producer's earlier ones in other partitions, and the lanes fall in step again.

const (
	// nextItemWithin is how soon after an answer a lane with a backlog queues its next item.
	nextItemWithin = time.Millisecond
	// patience bounds an item's wait, in requests for each partition with queued batches. A lane that
	// is far behind then slows the others, and does not stop them.
	patience = 4
)

// lagging is what a session knows of lanes that are behind. The session's mu guards it.
type lagging struct {
	earliest map[int64]int // step of each producer that is queued or under way; see findLagging
	awaited  bool          // an item waits for one

	// The last answer about a transaction. Its lanes are about to queue what follows.
	producer int64
	step     int
	answered time.Time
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

// noteAnswer reports whether an item may have waited for this request.
func (l *lagging) noteAnswer(r *request, now time.Time) bool {
	if r.id.role == ordinary {
		return false
	}
	l.producer, l.step, l.answered = r.id.Producer, r.step, now
	return l.awaited
}

// findLagging prepares waitsForLagging. If time alone can end a wait, it returns how much.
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
	if again = l.answered.Add(nextItemWithin).Sub(now); again > 0 {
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
