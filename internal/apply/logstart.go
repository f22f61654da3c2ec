package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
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

// restoreLogStart raises the broker's log start to the committed one, and above the fillers of a
// copy. start and end are the broker's; the result is the new log start.
func (at *attachment) restoreLogStart(ctx context.Context, start, end int64) (int64, error) {
	l := at.p.l
	if l.a.copier == nil {
		return start, nil
	}
	var committed int64
	if g, err := l.f.checkpoint(); err == nil && g.Partitions[l.tp] != nil {
		committed = g.Partitions[l.tp].LogStart
	} else if l.adopted.state != nil {
		committed = l.adopted.state.LogStart
	}
	return l.a.copier.RestoreLogStart(ctx, repairLane{l}, committed, start, end)
}

// deleteRecords raises the broker's log start to the committed one, when the broker has the
// records below it. If the topic's policy keeps everything, the broker refuses, and that is no
// error.
func (p *pipe) deleteRecords(ctx context.Context) error {
	l := p.l
	l.mu.Lock()
	to, due := l.start.due(l.progress.acked)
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
		now, err := b.DeleteRecords(ctx, l.name, l.tp.Partition, to)
		switch {
		case errors.Is(err, broker.ErrPolicy):
		case err != nil:
			return err
		default:
			l.a.log.Info("deleted records on the broker", "topic", l.name, "partition", l.tp.Partition, "from", start, "to", now)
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
