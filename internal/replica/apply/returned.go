package apply

import (
	"context"
	"sync/atomic"

	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/repair"
)

// A replica returns when the broker gets earlier files back, for example from a remounted volume (topics/returned.go). Like any
// lagging replica, it is brought up to date from the Raft log or a peer. It is served only after all of it has been compared with
// the committed hashes.
//
// The replica catches up before it is compared, for two reasons. Only the committed log end has a hash that covers every batch,
// and a long comparison must not hold back the Raft group's checkpoint.

// followBinding restarts the lane at the checkpoint if an earlier replica has been bound again, and restores the notes that were
// kept about that replica. The lane holds a permit to append.
func (p *pipe) followBinding() error {
	l := p.l
	b, _ := l.a.topics.Binding(l.tp.Topic)
	if stored, _ := l.a.notes.Returned.Get(l.tp); stored.Returns == b.Returns {
		return nil
	}
	p.startOver()

	kept := b.NotesAtReturn(l.tp.Partition)
	if err := l.setFlatEnd(int64(kept.FlatEnd)); err != nil {
		return err
	}
	noteKeys := l.copied.keys.forget // the noted gaps belong to the replica that has just been replaced
	if kept.Unproved {
		noteKeys = l.noteGap
	}
	if err := noteKeys(); err != nil {
		return err
	}

	return l.a.notes.EditReturn(l.tp, func(s *notes.Return) {
		*s = notes.Return{Returns: b.Returns, Uncompared: true, Fault: kept.Fault}
	})
}

// checkReturn decides whether the log that a new connection has found must be compared before it is served.
func (conn *connection) checkReturn() error {
	p := conn.p
	l := conn.p.l

	// Files may also return under the same topic id, as with ZooKeeper, or without an id. The only sign is then a log that is
	// longer than what the lane has sent. The lane must restart, or its copy would wait forever for batches that the broker has.
	grown := l.view().progress.target > 0 && conn.end > p.sentEnd

	err := l.a.notes.EditReturn(l.tp, func(s *notes.Return) {
		s.Uncompared = s.Uncompared || grown
		if conn.end == 0 {
			s.Uncompared = false
			s.Fault = ""
		}
	})
	if err != nil {
		return err
	}
	if grown {
		p.startOver()
	}

	stored, _ := l.a.notes.Returned.Get(l.tp)
	if stored.Fault != "" {
		return &repair.QuarantineError{Reason: stored.Fault}
	}

	conn.returned = (stored.Uncompared || stored.Suspect) && conn.end > 0
	if conn.returned { // the stored trust was earned by the files that have just been replaced
		return l.copied.trust.MarkCopied()
	}
	return nil
}

// compareReturnedFiles is the step of fill that compares a returned replica, and stores that it has passed.
func (conn *connection) compareReturnedFiles(ctx context.Context) error {
	if !conn.returned {
		return nil
	}

	l := conn.p.l
	const why = "the broker's earlier files have returned, and are being compared with the committed log"
	var passed atomic.Bool
	err := conn.appendDuring(ctx, why, func(ctx context.Context) {
		err := l.a.fetcher.CompareLog(ctx, l.a.scrubber, repairLane{l})
		switch {
		case ctx.Err() != nil: // the next connection may have other files
		case err != nil:
			l.startQuarantine(err.Error())
		default:
			passed.Store(true)
		}
	})
	if err != nil {
		return err
	}
	if !passed.Load() {
		return errIncomplete
	}

	conn.returned = false
	l.a.log.Info("a replica that has returned matches the committed log", "topic", l.name, "partition", l.tp.Partition)
	return l.a.notes.EditReturn(l.tp, func(s *notes.Return) {
		s.Uncompared = false
		s.Suspect = false
	})
}
