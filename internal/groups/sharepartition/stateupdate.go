package sharepartition

import (
	"time"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
)

// stateUpdate is one write of a share-partition's state.
type stateUpdate struct {
	runs    []sharestate.Run
	dropped int64 // records that reach their delivery limit

	deadLetters []sharestate.Run // if the group has a topic for them
}

func (s *stateUpdate) done(o offsets) { s.runs = addRun(s.runs, o, sharestate.Done) }

func (s *stateUpdate) release(part *stretch, limit int16) {
	if part.count < limit {
		s.runs = addRun(s.runs, part.offsets, part.count)
		return
	}
	s.dropped += size(part.offsets)
	s.giveUp(part, false)
}

// giveUp ends the deliveries of records that no member has accepted.
func (s *stateUpdate) giveUp(part *stretch, rejected bool) {
	s.done(part.offsets)
	s.deadLetters = addRun(s.deadLetters, part.offsets, sharestate.DeadLetterCount(part.count, rejected))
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
	q.undone.editRuns(s.runs, func(_ int, part *stretch) {
		part.acquiredBy = nil
		part.until = time.Time{}
		part.writing = true
	})

	update := &sharestate.Update{Head: q.Head, Runs: s.runs}
	if len(s.deadLetters) > 0 && q.m.hasDeadLetterTopic(q.Group) {
		update.DeadLetters = s.deadLetters
	}

	q.commands++
	began := time.Now()
	q.of.group.Propose(fsm.Binary(update), func(r fsm.Result, err error) {
		q.m.mu.Lock()
		defer q.m.mu.Unlock()
		q.commands--
		if err != nil || r.Verdict != fsm.Done { // the in-memory state may now differ from the Raft log
			respond(notLeader)
			q.end()
			return
		}
		respond(0)
		q.m.metrics.stateWrite.Observe(time.Since(began).Seconds())
		q.m.noteDropped(q.Key, s.dropped)
		if len(update.DeadLetters) > 0 {
			q.m.writeDeadLetters(q.Key, q.of.group)
		}
		if !q.ended {
			q.undone.commit(s.runs)
			q.dispatch()
		}
		q.endIfUnused()
	})
}
