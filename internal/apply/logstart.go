package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/watch"
)

// logStart is a partition's log start offset, as committed (DeleteRecords) and on the broker. The
// lane's mu guards it.
type logStart struct {
	want    int64   // as committed
	have    int64   // the broker's log starts there or above; 0: unknown since the last attach
	waiters waiters // for have
}

// due returns the log start that the broker must get, if it lacks one and has the records below it.
func (s *logStart) due(acked int64) (to int64, due bool) {
	return s.want, s.want > s.have && acked >= s.want
}

// reached notes the broker's log start. It removes and returns the waiters for it.
func (s *logStart) reached(start int64) waiters {
	s.have = start
	return s.waiters.reached(start)
}

// raiseLogStart notes a committed log start. The feeder calls it.
func (l *lane) raiseLogStart(offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if offset > l.start.want {
		l.start.want = offset
		watch.Signal(l.requests.wake)
	}
}

// recheckLogStart forgets the broker's log start. After a crash the broker may have an older
// one, because it stores it once a minute. Every attach calls it.
func (l *lane) recheckLogStart() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.start.have = 0
}

// restoreLogStart raises the broker's log start to the committed one, and above the fillers of a
// copy. start and end are the broker's; the result is the new log start.
func (l *lane) restoreLogStart(ctx context.Context, start, end int64) (int64, error) {
	if l.f.a.copier == nil {
		return start, nil
	}
	var committed int64
	if g, err := l.f.checkpoint(); err == nil && g.Partitions[l.tp] != nil {
		committed = g.Partitions[l.tp].LogStart
	} else if l.adopted.state != nil {
		committed = l.adopted.state.LogStart
	}
	return l.f.a.copier.RestoreLogStart(ctx, repairLane{l}, committed, start, end)
}

// deleteRecords raises the broker's log start to the committed one, when the broker has the
// records below it. If the topic's policy keeps everything, the broker refuses, and that is no
// error. The lane's goroutine calls it.
func (l *lane) deleteRecords(ctx context.Context) error {
	l.mu.Lock()
	to, due := l.start.due(l.progress.acked)
	l.mu.Unlock()
	if !due {
		return nil
	}
	b := l.f.a.cfg.Broker
	start, _, err := b.LogEnd(ctx, l.name, l.tp.Partition)
	if err != nil {
		return fmt.Errorf("read the log start offset: %w", err)
	}
	if start < to {
		now, err := b.DeleteRecords(ctx, l.name, l.tp.Partition, to)
		switch {
		case errors.Is(err, broker.ErrPolicy):
		case err != nil:
			return err
		default:
			l.f.a.log.Info("deleted records on the broker", "topic", l.name, "partition", l.tp.Partition, "from", start, "to", now)
		}
	}
	l.mu.Lock()
	started := l.start.reached(to)
	l.mu.Unlock()
	started.answer(nil)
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
	l.mu.Lock()
	err := l.whyNoWait()
	if err == nil && l.start.have < offset {
		l.start.waiters = append(l.start.waiters, waiter{end: offset, fn: fn})
		l.mu.Unlock()
		return
	}
	l.mu.Unlock()
	fn(err)
}
