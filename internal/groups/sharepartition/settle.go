package sharepartition

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/sys/mutant"
	"lockstep/proxy"
)

// settlement is what one command will say.
type settlement struct {
	runs    []sharestate.Run
	dropped int64 // records that reach their delivery limit
}

func (s *settlement) done(o offsets) { s.runs = addRun(s.runs, o, sharestate.Done) }

func (s *settlement) release(part *stretch, limit int16) {
	if part.count < limit {
		s.runs = addRun(s.runs, part.offsets, part.count)
		return
	}
	s.dropped += size(part.offsets)
	s.done(part.offsets)
}

// settle commits a settlement. Until then its records are neither held nor available. answer may be nil.
func (q *served) settle(s settlement, answer func(code int16)) {
	if answer == nil {
		answer = func(int16) {}
	}
	if len(s.runs) == 0 {
		answer(0)
		return
	}
	q.undone.editRuns(s.runs, func(_ int, part *stretch) { part.holder, part.until, part.settling = nil, time.Time{}, true })
	if mutant.On(mutant.AcceptBeforeCommit) {
		answer(0)
		answer = func(int16) {}
	}
	q.commands++
	began := time.Now()
	q.of.group.Propose(fsm.Binary(&sharestate.Settle{Head: q.Head, Runs: s.runs}), func(r fsm.Result, err error) {
		q.m.mu.Lock()
		defer q.m.mu.Unlock()
		q.commands--
		if err != nil || r.Verdict != fsm.Done { // the memory may differ from the log now
			answer(notLeader)
			q.end()
			return
		}
		answer(0)
		q.m.metrics.settle.Observe(time.Since(began).Seconds())
		q.m.noteDropped(q.Key, s.dropped)
		if !q.ended {
			q.undone.commit(s.runs)
			q.dispatch()
		}
		q.endIfUnused()
	})
}

// acknowledge applies all of acks or none.
func (q *served) acknowledge(by *session, acks []proxy.Acknowledgement, answer func(code int16)) {
	for _, a := range acks {
		if delivered := q.undone[len(q.undone)-1].First; a.End > delivered && delivered > q.start { // as Kafka tells them apart
			answer(kerr.InvalidRequest.Code)
			return
		}
		if !q.undone.heldBy(by, a.Offsets) || a.Type == proxy.AckRenew && !q.rules.renewable {
			answer(kerr.InvalidRecordState.Code)
			return
		}
	}
	var s settlement
	until := time.Now().Add(q.rules.lock)
	q.undone.edit(len(acks), func(i int) offsets { return acks[i].Offsets }, func(i int, part *stretch) {
		switch acks[i].Type {
		case proxy.AckRenew:
			part.until = until
			q.expireAt(until)
		case proxy.AckRelease:
			s.release(part, q.rules.limit)
		default:
			s.done(part.offsets)
		}
	})
	q.settle(s, func(code int16) {
		if answer(code); code == 0 {
			q.m.metrics.noteAcknowledged(acks)
		}
	})
}

// releaseIf releases the locks that match, and counts their records.
func (q *served) releaseIf(match func(*stretch) bool) (n int64) {
	var s settlement
	for i := range q.undone {
		if part := &q.undone[i]; part.holder != nil && match(part) {
			n += size(part.offsets)
			s.release(part, q.rules.limit)
		}
	}
	q.settle(s, nil)
	return n
}

// expireAt makes sure that locks are looked at by then.
func (q *served) expireAt(at time.Time) {
	switch {
	case q.expiry == nil:
		q.expires, q.expiry = at, time.AfterFunc(time.Until(at), q.expire)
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
		if s := &q.undone[i]; s.holder != nil {
			q.expireAt(s.until)
		}
	}
}
