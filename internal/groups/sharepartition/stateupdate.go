package sharepartition

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/sys/mutant"
	"lockstep/proxy"
)

// stateUpdate is one write of a share-partition's state.
type stateUpdate struct {
	runs    []sharestate.Run
	dropped int64 // records that reach their delivery limit
}

func (s *stateUpdate) done(o offsets) { s.runs = addRun(s.runs, o, sharestate.Done) }

func (s *stateUpdate) release(part *stretch, limit int16) {
	if part.count < limit {
		s.runs = addRun(s.runs, part.offsets, part.count)
		return
	}
	s.dropped += size(part.offsets)
	s.done(part.offsets)
}

// writeState commits a state update. Until then its records are neither acquired nor available. respond may be nil.
func (q *served) writeState(s stateUpdate, respond func(code int16)) {
	if respond == nil {
		respond = func(int16) {}
	}
	if len(s.runs) == 0 {
		respond(0)
		return
	}
	q.undone.editRuns(s.runs, func(_ int, part *stretch) { part.acquiredBy, part.until, part.writing = nil, time.Time{}, true })
	if mutant.On(mutant.AcceptBeforeCommit) {
		respond(0)
		respond = func(int16) {}
	}
	q.commands++
	began := time.Now()
	q.of.group.Propose(fsm.Binary(&sharestate.Update{Head: q.Head, Runs: s.runs}), func(r fsm.Result, err error) {
		q.m.mu.Lock()
		defer q.m.mu.Unlock()
		q.commands--
		if err != nil || r.Verdict != fsm.Done { // the memory may differ from the log now
			respond(notLeader)
			q.end()
			return
		}
		respond(0)
		q.m.metrics.stateWrite.Observe(time.Since(began).Seconds())
		q.m.noteDropped(q.Key, s.dropped)
		if !q.ended {
			q.undone.commit(s.runs)
			q.dispatch()
		}
		q.endIfUnused()
	})
}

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
		default:
			s.done(part.offsets)
		}
	})
	q.writeState(s, func(code int16) {
		if respond(code); code == 0 {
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
		if s := &q.undone[i]; s.acquiredBy != nil {
			q.expireAt(s.until)
		}
	}
}
