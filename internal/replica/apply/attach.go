package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// attach is the phase that reads the broker's log end offset and last batch, and returns when they agree with the committed log. A lane
// attaches when the node starts and after every lost connection, because the broker may have restarted and lost batches. It sends
// nothing meanwhile.
func (conn *connection) attach(ctx context.Context) error {
	if err := conn.findLog(ctx); err != nil {
		return err
	}
	agreed, err := conn.compareStart()
	if err != nil {
		return err
	}

	for !agreed { // the broker has batches that the lane has not passed yet
		if conn.p.hasRequests() {
			return errReconnect
		}
		if agreed, err = conn.skipPresent(); agreed || err != nil {
			return err
		}
		if err := conn.awaitCommitted(ctx); err != nil {
			return err
		}
	}
	return nil
}

// findLog reads where the broker's log starts and ends, and finds out whether these are the files that the lane has written.
func (conn *connection) findLog(ctx context.Context) error {
	p := conn.p
	l := p.l
	s := l.view()
	if s.cursor.source == fromSegmentFiles {
		p.startOver()
	}
	if err := p.followBinding(); err != nil {
		return err
	}
	if s.condition.state == replicastate.Opening {
		l.enter(detached{}, laneCondition{state: replicastate.Connecting})
	}
	mayRepeat := !conn.sess.Fences() || p.sentOld // the broker would not recognise a duplicate
	if mayRepeat && !p.noLateAppends && !watch.Pause(ctx, lateAppends) {
		return context.Cause(ctx)
	}
	p.markers.inFlight = false
	failpoint.Hit(failpoint.ConnectBefore)

	err := conn.readBroker(ctx)
	if watch.Closed(conn.sess.Done()) {
		return errConnectionLost // the broker may have restarted with other files, so the offsets may not be the bound topic's
	}
	p.noLateAppends = true
	if err != nil {
		return err
	}

	if err := l.copied.trust.Connected(conn.end == 0); err != nil {
		return err
	}
	if err := conn.checkReturn(); err != nil {
		return err
	}
	p.sentEnd = max(p.sentEnd, conn.end)
	failpoint.Hit(failpoint.ConnectAfter)
	return nil
}

func (conn *connection) readBroker(ctx context.Context) error {
	l := conn.p.l
	b := l.a.cfg.Broker
	l.start.forget() // the broker saves its log start offset once a minute, so a crash may lower it
	start, end, err := b.LogEnd(ctx, l.name, l.tp.Partition)
	if err != nil {
		return fmt.Errorf("read the log end offset: %w", err)
	}
	if watch.Closed(conn.sess.Done()) {
		return errConnectionLost // restoreLogStart must not delete from a topic whose id was not checked
	}
	if err := l.checkAdoptedCopy(ctx, start, end); err != nil {
		return err
	}
	if start, err = conn.restoreLogStart(ctx, start, end); err != nil {
		return err
	}
	l.noteBrokerStart(start, true)
	conn.start = start
	conn.end = end
	conn.moment = l.f.now()
	if end == start {
		return nil
	}
	raw, err := b.LastBatch(ctx, l.name, l.tp.Partition, end)
	switch {
	case errors.Is(err, broker.ErrNoBatch) && l.compacted.Load():
		return nil // compaction removed it
	case err != nil:
		return fmt.Errorf("read the last batch: %w", err)
	}
	if conn.last, _, err = kafkawire.ParseBatch(l.adopted.asCommitted(l.tp.Topic, raw)); err != nil {
		return repair.CauseCorrupt.Errorf("the broker's last batch before offset %d is unreadable: %v", end, err)
	}
	if diff := partlog.Foreign(l.tp.Topic, conn.last); diff != "" {
		return repair.CauseForeign.Errorf("the broker's last batch, at offset %d, %s", conn.last.BaseOffset(), diff)
	}
	if conn.last.IsControl() && !conn.last.ChecksumOK() { // comparing markers ignores the checksum
		return repair.CauseCorrupt.Errorf("the broker's last batch, a marker at offset %d, does not match its checksum", conn.last.BaseOffset())
	}
	conn.last = repair.WithoutRecords(conn.last)
	return nil
}

// compareStart checks that the lane's batches continue the broker's log. If they do not, the lane starts over at the newest
// checkpoint. It reports false if the broker's log ends among the batches that are yet to come.
func (conn *connection) compareStart() (agreed bool, err error) {
	p := conn.p
	l := p.l
	progress := l.view().progress
	previous := progress.prevBatch
	known := max(progress.acked, previous.End())
	if !p.restarting && conn.end < known {
		p.startOver()
	}
	if p.restarting {
		if previous, err = conn.startFromCheckpoint(progress.acked); err != nil {
			return false, err
		}
		known = previous.End()
	}
	if conn.end > known {
		return false, nil
	}

	if p.last == nil && previous.Count > 0 {
		p.last = previous.WithoutBytes()
	}
	if p.last != nil && p.last.End() == conn.end {
		if err := conn.compareLast(l.tp.Topic, p.last, l.compacted.Load()); err != nil {
			return false, err
		}
	}
	conn.countAgreed()
	p.advance(conn.end, backlog.Load{})
	return true, nil
}

// countAgreed counts the first time that the broker's log agrees with the committed log up to its end, unless it is new or copied.
func (conn *connection) countAgreed() {
	p := conn.p
	old := p.inCheckpoint || conn.end > 0
	if old && !p.everAgreed && p.l.view().progress.target == 0 {
		p.l.a.countRecovery(p.l, PathReplay, "log-end-offset", conn.end)
	}
	p.everAgreed = true
}

// startFromCheckpoint makes the lane resume at the newest checkpoint. If the broker's log ends below that, the missing part is first
// copied from a peer. It returns the batch before the lane's first one.
func (conn *connection) startFromCheckpoint(acked int64) (previous backlog.Item, err error) {
	p := conn.p
	l := p.l
	checkpoint, err := l.f.checkpoint()
	if err != nil {
		return previous, err
	}
	l.f.skipIfAhead(l, checkpoint.Index)

	at := l.positionAt(checkpoint.OnlyPartition(l.tp))
	if at.State != nil {
		previous = backlog.LastOf(at.State)
	}
	var target int64
	if conn.end < at.End() {
		target = at.End()
		previous = conn.lastAsPrevious()
		at.Next = conn.end
		at.Last = conn.last
	}
	if target > 0 || conn.end < acked {
		at.LostFrom = new(conn.end)
	}

	p.restarting = false
	p.sentEnd = conn.end
	l.resumeAt(at, &previous, target)
	conn.countRestart(acked, target)
	if target > 0 {
		l.f.markIncomplete()
	}
	return previous, nil
}

// positionAt returns the position that follows a checkpoint.
func (l *lane) positionAt(checkpoint *fsm.Group) *catchup.Position {
	return catchup.AtCheckpoint(checkpoint, l.tp, l.adopted.state, l.view().history.truncations)
}

func (l *lane) resumeAt(at *catchup.Position, previous *backlog.Item, target int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cursor.catchUpFrom(at)
	l.progress.prevBatch = *previous
	l.progress.target = target
	l.progress.startIndex = at.Index
	l.progress.oldest = at.Oldest()
	if at.State != nil && at.State.HadTransactions() {
		l.history.transactions = true
	}
}

// countRestart counts the path of a lane that has started over. acked is where the broker's log ended before.
func (conn *connection) countRestart(acked, target int64) {
	l := conn.p.l
	adoptsAll := l.adopted.state != nil && target == l.adopted.state.NextOffset
	switch {
	case target > 0 && conn.end == 0 && adoptsAll:
		l.a.countRecovery(l, PathAdopt, "copied-up-to", target)
	case target > 0 && conn.end == 0:
		l.a.countRecovery(l, PathWiped, "log-end-offset", conn.end, "copied-up-to", target)
	case target > 0:
		l.a.countRecovery(l, PathCopy, "log-end-offset", conn.end, "copied-up-to", target)
	case conn.end < acked:
		l.a.countRecovery(l, PathShorter, "log-end-offset", conn.end, "was", acked)
	}
}

// compareLast compares the broker's last batch with the committed batch that ends at the same offset. There is nothing
// to compare if the broker removed that batch, or its log starts inside it.
func (conn *connection) compareLast(topic uint64, want *backlog.Item, compacted bool) error {
	if conn.last == nil || conn.last.BaseOffset() <= conn.start && partlog.Of(conn.last).IsRestOf(want.Header) {
		return nil
	}
	if diff := want.Compare(topic, conn.last, compacted); diff != "" {
		return repair.CauseDivergent.Errorf("the broker's last batch %s", diff)
	}
	return nil
}

// lastAsPrevious returns the broker's last batch as the predecessor of the lane's first.
func (conn *connection) lastAsPrevious() backlog.Item {
	b := conn.last
	if b == nil || partlog.LastOffset(b)+1 != conn.end {
		return backlog.Known(partlog.Header{Base: conn.end})
	}
	last := partlog.Of(b)
	return backlog.Item{Kind: last.Kind, Header: last.Header}
}

// skipPresent drops batches that the broker already has, and compares the last of them. It reports false if it needs more batches.
func (conn *connection) skipPresent() (agreed bool, err error) {
	p := conn.p
	for {
		if len(p.pending) == 0 {
			p.pending = p.l.nextBatches()
			if len(p.pending) == 0 {
				return false, nil
			}
		}
		it := p.pending[0]
		switch {
		case it.End() < conn.end:
			p.drop(0)
		case it.End() == conn.end:
			if err := conn.compareLast(p.l.tp.Topic, &it, p.l.compacted.Load()); err != nil {
				return false, err
			}
			p.last = it.WithoutBytes()
			p.drop(conn.end)
			conn.countAgreed()
			return true, nil
		case it.Base < conn.end && conn.mayContinue(&it):
			return true, conn.appendRest()
		case it.Base < conn.end:
			return false, repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d", conn.end, it.Base, it.Count)
		default:
			// The broker lost batches that the lane has already passed. Read them again.
			p.startOver()
			return false, errReconnect
		}
	}
}

// awaitCommitted waits for the committed batches that the broker seems to have already.
func (conn *connection) awaitCommitted(ctx context.Context) error {
	if conn.p.hasRequests() { // they keep batches from the lane, and nothing would wake it
		return errReconnect
	}
	_, reported := conn.p.l.f.leaderApplied.Changed()
	if err := conn.checkExcess(); err != nil {
		return err
	}
	return conn.wait(ctx, reported)
}

// checkExcess quarantines the partition if the broker's log is longer than the committed log. It does so only when this node is
// certain that it has read the whole committed log. Until then the partition is not served.
func (conn *connection) checkExcess() error {
	l := conn.p.l
	l.showOffline(fmt.Sprintf("the broker's log ends at offset %d; this node has not read the committed log that far yet", conn.end), true)

	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	s := l.view()
	hasTakenAll := s.cursor.source == fromFeeder && !s.requests.restart && len(s.queue.Waiting) == 0
	if !hasTakenAll || !l.f.hasReadUpTo(conn.moment) {
		return nil
	}
	part := l.f.machine.Partitions[l.tp]
	if part == nil || conn.end <= part.NextOffset {
		return nil
	}
	return repair.CauseTooLong.Errorf("the broker's log ends at offset %d, but only %d offsets were ever committed: something else writes to it", conn.end, part.NextOffset)
}
