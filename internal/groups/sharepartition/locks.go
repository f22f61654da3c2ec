package sharepartition

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// Record locks are taken in acquire.go. Here they are renewed or ended by an acknowledgement, released, and expired.

// acknowledge applies all of acks or none.
func (q *served) acknowledge(by *session, acks []proxy.Acknowledgement, respond func(code int16)) {
	for _, a := range acks {
		if delivered := q.undone[len(q.undone)-1].First; a.End > delivered && delivered > q.start { // as Kafka tells them apart
			respond(kerr.InvalidRequest.Code)
			return
		}
		if !q.undone.allAcquiredBy(by, a.Offsets) || a.Type == proxy.AckRenew && !q.rules.renewable {
			respond(kerr.InvalidRecordState.Code)
			return
		}
	}
	var s stateUpdate
	until := time.Now().Add(q.rules.lock)
	q.undone.edit(len(acks), func(i int) offsets { return acks[i].Offsets }, func(i int, part *stretch) {
		switch acks[i].Type {
		case proxy.AckRenew:
			part.until = until
			q.expireAt(until)
		case proxy.AckRelease:
			s.release(part, q.rules.limit)
		case proxy.AckReject:
			s.giveUp(part, true)
		default:
			s.done(part.offsets)
		}
	})
	q.writeState(s, func(code int16) {
		respond(code)
		if code == 0 {
			q.m.metrics.noteAcknowledged(acks)
		}
	})
}

// releaseIf releases the locks that match, and counts their records.
func (q *served) releaseIf(match func(*stretch) bool) (n int64) {
	var s stateUpdate
	for i := range q.undone {
		if part := &q.undone[i]; part.acquiredBy != nil && match(part) {
			n += size(part.offsets)
			s.release(part, q.rules.limit)
		}
	}
	q.writeState(s, nil)
	return n
}

// expireAt makes sure that locks are checked by then.
func (q *served) expireAt(at time.Time) {
	switch {
	case q.expiry == nil:
		q.expires = at
		q.expiry = time.AfterFunc(time.Until(at), q.expire)
	case q.expires.IsZero() || at.Before(q.expires):
		q.expires = at
		q.expiry.Reset(time.Until(at))
	}
}

func (q *served) expire() {
	q.m.mu.Lock()
	defer q.m.mu.Unlock()
	q.expires = time.Time{}
	now := time.Now()
	q.m.metrics.expired.Add(float64(q.releaseIf(func(s *stretch) bool { return !s.until.After(now) })))
	for i := range q.undone {
		if s := &q.undone[i]; s.acquiredBy != nil {
			q.expireAt(s.until)
		}
	}
}
