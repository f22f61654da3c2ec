package apply

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// startOffsets is a partition's log start offset, as committed in Raft and on the broker.
type startOffsets struct {
	want int64 // as committed
	have int64 // the broker's log start was raised to at least this offset; 0: unknown on this connection

	// ahead is where the broker's log was seen to start, if that is above want. Either this node has not yet read the Raft entry
	// that raised it, or the broker has deleted records by itself.
	ahead   int64
	aheadAt repair.Moment
	// atConnect is set if the lane saw the higher log start offset while it was connecting. The lane is then not ready. A lane
	// that was already ready stays ready, because consumers have already seen this log start offset.
	atConnect bool
}

// due returns the offset for a DeleteRecords request, if the broker needs one and has the records below it.
func (s startOffsets) due(acked int64) (to int64, due bool) {
	return s.want, s.want > s.have && acked >= s.want
}

// inDoubt reports whether the broker may be missing records that consumers expect to find.
func (s startOffsets) inDoubt() bool { return s.atConnect && s.isAhead() }

func (s startOffsets) isAhead() bool { return s.ahead > s.want }

// logStart has a lane's startOffsets, and who waits for them. Any goroutine may call its methods.
type logStart struct {
	mu sync.Mutex
	startOffsets
	waiters waiters // wait until have reaches their offset
	refusal error   // for new waiters; nil unless the lane is quarantined or has ended
}

func (s *logStart) get() startOffsets {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.startOffsets
}

// raise notes a committed log start offset.
func (s *logStart) raise(offset int64) (raised, wasInDoubt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	raised = offset > s.want
	wasInDoubt = s.inDoubt()
	s.want = max(s.want, offset)
	return raised, wasInDoubt
}

// reached notes the broker's log start. It removes and returns the waiters for it.
func (s *logStart) reached(start int64) waiters {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.have = start
	return s.waiters.reached(start)
}

// forget makes the broker's log start unknown.
func (s *logStart) forget() { s.reached(0).notify(nil) }

// observe notes where the broker's log was seen to start. lowered says that the broker has refused a deletion, or has forgotten it.
func (s *logStart) observe(start int64, now repair.Moment, connecting bool) (lowered, doubtChanged bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lowered = start < s.have
	s.have = min(s.have, start)
	if start <= s.want {
		start = 0
	}

	before := s.inDoubt()
	if s.ahead <= s.want || connecting { // otherwise keep the unresolved earlier observation
		s.ahead = start
		s.aheadAt = now
		s.atConnect = connecting
	}
	return lowered, s.inDoubt() != before
}

// accept forgets that the broker's log starts ahead.
func (s *logStart) accept() (wasInDoubt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasInDoubt = s.inDoubt()
	s.ahead = 0
	return wasInDoubt
}

func (s *logStart) addWaiter(w waiter) (waits bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal != nil || s.have >= w.end {
		return false, s.refusal
	}
	s.waiters = append(s.waiters, w)
	return true, nil
}

// refuseWaiters gives err to all new waiters, and returns the present ones.
func (s *logStart) refuseWaiters(err error) waiters {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = err
	return s.waiters.reached(math.MaxInt64)
}

// acceptWaiters ends refuseWaiters, since which there have been none.
func (s *logStart) acceptWaiters() { s.refuseWaiters(nil) }

// noteBrokerStart notes where the broker's log starts.
func (l *lane) noteBrokerStart(start int64, connecting bool) {
	lowered, doubtChanged := l.start.observe(start, l.f.now(), connecting)
	if l.start.get().isAhead() {
		l.noteStartAhead()
	}
	if lowered {
		watch.Signal(l.requests.wake)
	}
	if doubtChanged {
		l.a.bump()
	}
}

// StartsAhead returns the partitions whose broker has deleted records by itself, with its log start. A partition is listed until
// AcceptStart, QuarantineStart, or a commit of that offset. Any goroutine may call it after Open.
func (a *Applier) StartsAhead() map[fsm.TP]int64 {
	out := make(map[fsm.TP]int64)
	for _, f := range a.feeders {
		f.mu.Lock()
		for _, l := range f.exceptions.all() {
			s := l.start.get()
			if s.isAhead() && l.view().serves() && f.hasReadUpTo(s.aheadAt) {
				out[l.tp] = s.ahead
			}
		}
		f.mu.Unlock()
	}
	return out
}

// AcceptStart lets a partition of StartsAhead be served as it is.
func (a *Applier) AcceptStart(tp fsm.TP) {
	if l := a.lane(tp); l != nil && l.start.accept() {
		a.bump()
	}
}

// QuarantineStart quarantines a partition of StartsAhead, unless its log start has changed.
func (a *Applier) QuarantineStart(tp fsm.TP, start int64, reason string) {
	l := a.lane(tp)
	if l == nil {
		return
	}
	s := l.start.get()
	if s.ahead == start && start > s.want && l.view().serves() {
		l.startQuarantine(reason)
	}
}

// Emptied reports whether a topic's replicas are idle, and all their records are below the committed log start offsets.
func (a *Applier) Emptied(topic uint64) bool {
	return !slices.ContainsFunc(a.lanesOf(topic), func(l *lane) bool {
		s := l.view()
		return !s.idle() || s.progress.acked > l.start.get().want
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
	s := l.view()
	offsets := l.start.get()
	acked := s.progress.acked
	to, due := offsets.due(acked)
	if acked < to && l.copied.whyStalled() != "" && s.queue.Load.Batches == 0 { // the copy may wait for the space that these records take
		to = acked
		due = acked > offsets.have
	}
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
	first := err != nil && !p.deletionRefused
	p.deletionRefused = err != nil
	if first {
		l.a.log.Warn("the broker refuses to delete records: clients do not see them, but they stay on its disk",
			"topic", l.name, "partition", l.tp.Partition, "error", err, "next", "run lockstep doctor on this node")
	}
	l.start.reached(to).notify(nil)
	return nil
}

// WhenStarted calls fn once, when the local broker's log of a partition starts at offset or
// above, or with the error that prevents it. The committed log start must have reached offset.
// Any goroutine may call fn, also this one, so fn must not block.
func (a *Applier) WhenStarted(tp fsm.TP, offset int64, fn func(error)) {
	l := a.lane(tp)
	if l == nil {
		fn(ErrNotOpen)
		return
	}
	if waits, err := l.start.addWaiter(waiter{end: offset, fn: fn}); !waits {
		fn(err)
	}
}
