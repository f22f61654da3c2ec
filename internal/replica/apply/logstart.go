package apply

import (
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// logStart is a partition's log start offset, as committed in Raft and on the broker. Guarded by lane.mu.
type logStart struct {
	want    int64   // as committed
	have    int64   // the broker's log start was raised to at least this offset; 0: unknown on this connection
	waiters waiters // wait until have reaches their offset
	refused bool    // the broker refused the last DeleteRecords

	// ahead is where the broker's log was seen to start, if that is above want. Either this node has not yet read the Raft entry
	// that raised it, or the broker has deleted records by itself.
	ahead   int64
	aheadAt repair.Moment
	// atConnect is set if the lane saw the higher log start offset while it was connecting. The lane is then not ready. A lane
	// that was already ready stays ready, because consumers have already seen this log start offset.
	atConnect bool
}

// due returns the offset for a DeleteRecords request, if the broker needs one and has the records below it.
func (s *logStart) due(acked int64) (to int64, due bool) {
	return s.want, s.want > s.have && acked >= s.want
}

// reached notes the broker's log start. It removes and returns the waiters for it.
func (s *logStart) reached(start int64) waiters {
	s.have = start
	return s.waiters.reached(start)
}

// inDoubt reports whether the broker may be missing records that consumers expect to find.
func (s *logStart) inDoubt() bool { return s.atConnect && s.ahead > s.want }

// noteBrokerStart notes where the broker's log starts.
func (l *lane) noteBrokerStart(start int64, connecting bool) {
	now := l.f.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.start
	if start < s.have { // the broker refused, or has forgotten it
		s.have = start
		watch.Signal(l.requests.wake)
	}
	if start <= s.want {
		start = 0
	}
	before := s.inDoubt()
	if s.ahead <= s.want || connecting { // otherwise keep the unresolved earlier observation
		s.ahead, s.aheadAt, s.atConnect = start, now, connecting
	}
	if s.inDoubt() != before {
		l.a.bump()
	}
}

// LogStarts is what retention needs to know about the log start offsets on the broker. Any goroutine may call its methods after Open.
type LogStarts struct{ a *Applier }

// LogStarts returns that part of the applier.
func (a *Applier) LogStarts() LogStarts { return LogStarts{a} }

// StartsAhead returns the partitions whose broker has deleted records by itself, with its log start. A partition is listed until
// AcceptStart, QuarantineStart, or a commit of that offset. Any goroutine may call it after Open.
func (ls LogStarts) StartsAhead() map[fsm.TP]int64 {
	out := make(map[fsm.TP]int64)
	for _, f := range ls.a.feeders {
		f.mu.Lock()
		for tp, l := range f.lanes {
			l.mu.Lock()
			if s := &l.start; s.ahead > s.want && l.serves() && f.hasReadUpTo(s.aheadAt) {
				out[tp] = s.ahead
			}
			l.mu.Unlock()
		}
		f.mu.Unlock()
	}
	return out
}

// AcceptStart lets a partition of StartsAhead be served as it is.
func (ls LogStarts) AcceptStart(tp fsm.TP) {
	if l := ls.a.lane(tp); l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.start.inDoubt() {
			ls.a.bump()
		}
		l.start.ahead = 0
	}
}

// QuarantineStart quarantines a partition of StartsAhead, unless its log start has changed.
func (ls LogStarts) QuarantineStart(tp fsm.TP, start int64, reason string) {
	l := ls.a.lane(tp)
	if l == nil {
		return
	}
	l.mu.Lock()
	still := l.start.ahead == start && start > l.start.want && l.serves()
	l.mu.Unlock()
	if still {
		l.startQuarantine(reason)
	}
}

// Emptied reports whether a topic's replicas are idle, and all their records are below the committed log start offsets.
func (ls LogStarts) Emptied(topic uint64) bool {
	return !slices.ContainsFunc(ls.a.lanesOf(topic), func(l *lane) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return !l.serves() || l.queue.Load.Batches > 0 || l.progress.acked > l.start.want
	})
}

// restoreLogStart raises the broker's log start to the committed one, and past the fillers that begin a copied log. start and
// end are the broker's; the result is the new log start.
func (conn *connection) restoreLogStart(ctx context.Context, start, end int64) (int64, error) {
	l := conn.p.l
	var committed int64
	if g, err := l.f.checkpoint(); err == nil && g.Partitions[l.tp] != nil {
		committed = g.Partitions[l.tp].LogStart
	} else if l.adopted.state != nil {
		committed = l.adopted.state.LogStart
	}
	return l.a.fetcher.RestoreLogStart(ctx, repairLane{l}, committed, start, end)
}

// deleteRecords raises the broker's log start offset to the committed one, once the broker has the records below it. If the
// broker refuses, the lane goes on, because the proxy hides those records. The scrub triggers a retry.
func (p *pipe) deleteRecords(ctx context.Context) error {
	l := p.l
	l.mu.Lock()
	to, due := l.start.due(l.progress.acked)
	if acked := l.progress.acked; acked < to && l.copying.err != "" && l.queue.Load.Batches == 0 {
		to, due = acked, acked > l.start.have // the copy may wait for the space that these records take
	}
	l.mu.Unlock()
	if !due {
		return nil
	}
	b := l.a.cfg.Broker
	start, _, err := b.LogEnd(ctx, l.name, l.tp.Partition)
	if err != nil {
		return fmt.Errorf("read the log start offset: %w", err)
	}
	if start < to {
		if _, err = b.DeleteRecords(ctx, l.name, l.tp.Partition, to); err == nil {
			l.a.log.Info("deleted records on the broker", "topic", l.name, "partition", l.tp.Partition, "from", start, "to", to)
		} else if !broker.RefusesDeletion(err) {
			return err
		}
	}
	l.mu.Lock()
	started, first := l.start.reached(to), err != nil && !l.start.refused
	l.start.refused = err != nil
	l.mu.Unlock()
	if first {
		l.a.log.Warn("the broker refuses to delete records: clients do not see them, but they stay on its disk",
			"topic", l.name, "partition", l.tp.Partition, "error", err, "next", "run lockstep doctor on this node")
	}
	started.notify(nil)
	return nil
}

// WhenStarted calls fn once, when the local broker's log of a partition starts at offset or
// above, or with the error that prevents it. The committed log start must have reached offset.
// Any goroutine may call fn, also this one, so fn must not block.
func (ls LogStarts) WhenStarted(tp fsm.TP, offset int64, fn func(error)) {
	l := ls.a.lane(tp)
	if l == nil {
		fn(ErrNotOpen)
		return
	}
	l.mu.Lock()
	err := l.inactiveError()
	if err == nil && l.start.have < offset {
		l.start.waiters = append(l.start.waiters, waiter{end: offset, fn: fn})
		l.mu.Unlock()
		return
	}
	l.mu.Unlock()
	fn(err)
}
