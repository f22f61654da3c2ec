package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// connection is the state of one broker connection of a pipe. It reads the broker's log end offset once, and compares it with
// the committed log. The pipe sends nothing until they agree.
type connection struct {
	p              *pipe
	sess           Session
	copies         *copySession // nil before the first copied batch
	revoked        <-chan struct{}
	results        chan broker.Result // responses, in the order of the appends; nil before the first
	end            int64
	last           kafkawire.Batch // without its records; nil if the log is empty, or retention or compaction removed its end
	agreed         bool            // the broker's log end agrees with the committed log
	moment         repair.Moment   // the time at which end was read
	success        bool            // an append succeeded
	start          int64           // the broker's log start offset
	methodChosen   bool            // see awaitedLoad
	lost           lostCheck
	stableCompared bool      // see compareStable
	endCheckAt     time.Time // when to read the log end offset, as a marker's response has none; zero: never
}

// connect reads the broker's log end offset and last batch. The topic already exists on the broker. A lane connects when the node
// starts and after every lost connection, because the broker may have restarted and lost batches. compareStart then decides where
// the lane resumes.
func connect(ctx context.Context, p *pipe, sess Session, revoked <-chan struct{}) (*connection, error) {
	l := p.l
	if l.copying.load != nil { // only this goroutine changes it
		p.startOver()
	}
	if err := p.followBinding(); err != nil {
		return nil, err
	}
	if l.shown.state == StateOpening { // only this goroutine changes it
		l.setState(StateConnecting, "")
	}
	if (!sess.Fences() || p.sentOld) && !p.noLateAppends {
		if !watch.Pause(ctx, lateAppends) {
			return nil, context.Cause(ctx)
		}
	}
	p.markers.inFlight = false
	failpoint.Hit(failpoint.ConnectBefore)
	conn := &connection{p: p, sess: sess, revoked: revoked}

	err := conn.readBroker(ctx)
	if watch.Closed(sess.Done()) {
		return nil, errConnectionLost // the broker may have restarted with other files, so the offsets may not be the bound topic's
	}
	p.noLateAppends = true
	if err != nil {
		return nil, err
	}

	if err := l.copying.trust.Connected(conn.end == 0); err != nil {
		return nil, err
	}
	if err := conn.checkReturn(); err != nil {
		return nil, err
	}
	p.sentEnd = max(p.sentEnd, conn.end)
	failpoint.Hit(failpoint.ConnectAfter)
	return conn, nil
}

func (conn *connection) readBroker(ctx context.Context) error {
	l := conn.p.l
	b := l.a.cfg.Broker
	l.mu.Lock()
	l.start.have = 0 // the broker saves its log start offset once a minute, so a crash may lower it
	l.mu.Unlock()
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
	conn.start, conn.end, conn.moment = start, end, l.f.now()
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

// compareStart checks that the lane's batches continue the broker's log. If they do not, the lane starts over at the
// newest checkpoint.
func (conn *connection) compareStart() error {
	p, l := conn.p, conn.p.l
	acked := l.progress.acked // only this goroutine changes it
	known := max(acked, l.progress.prevBatch.End())
	if !p.restarting && conn.end < known {
		p.startOver()
	}
	if p.restarting {
		if err := conn.startFromCheckpoint(acked); err != nil {
			return err
		}
		known = l.progress.prevBatch.End()
	}
	if conn.end > known {
		return nil // skipPresent compares the batches as they are queued
	}
	if p.last == nil && l.progress.prevBatch.Count > 0 {
		p.last = l.progress.prevBatch.WithoutBytes()
	}
	if p.last != nil && p.last.End() == conn.end {
		if err := conn.compareLast(l.tp.Topic, p.last, l.compacted.Load()); err != nil {
			return err
		}
	}
	conn.noteAgreed()
	p.advance(conn.end, backlog.Load{})
	return nil
}

// noteAgreed notes that the broker's log agrees with the committed log up to its end.
func (conn *connection) noteAgreed() {
	p, l := conn.p, conn.p.l
	conn.agreed = true
	l.mu.Lock()
	copying := l.copying.target > 0
	l.mu.Unlock()
	if old := p.inCheckpoint || conn.end > 0; old && !p.everAgreed && !copying {
		l.a.countRecovery(l, PathReplay, "log-end-offset", conn.end)
	}
	p.everAgreed = true
}

// startFromCheckpoint makes the lane resume at the newest checkpoint. If the broker's log ends below that, the missing
// part is first copied from a peer.
func (conn *connection) startFromCheckpoint(acked int64) error {
	p, l := conn.p, conn.p.l
	checkpoint, err := l.f.checkpoint()
	if err != nil {
		return err
	}
	l.f.skipIfAhead(l, checkpoint.Index)
	r := &resume{from: checkpoint.OnlyPartition(l.tp), adopted: l.adopted.state}
	l.mu.Lock()
	r.applyTruncations(l.tp, l.history.truncations)
	l.mu.Unlock()
	r.pos = r.end(l.tp)
	var prev backlog.Item
	transactions := false
	if part := r.state(l.tp); part != nil {
		prev, transactions = lastBatchOf(part), part.HadTransactions()
	}
	var target int64
	if conn.end < r.pos {
		target = r.pos
		prev, r.pos, r.last = conn.lastAsPrevious(), conn.end, conn.last
	}
	if target > 0 || conn.end < acked {
		r.lostFrom = new(conn.end)
	}
	p.restarting, p.sentEnd = false, conn.end
	l.mu.Lock()
	l.progress.prevBatch, l.source.resume, l.copying.target, l.copying.startIndex = prev, r, target, checkpoint.Index
	l.progress.oldest, l.history.transactions = r.oldest(), l.history.transactions || transactions
	l.mu.Unlock()
	switch {
	case target > 0 && conn.end == 0 && l.adopted.state != nil && target == l.adopted.state.NextOffset:
		l.a.countRecovery(l, PathAdopt, "copied-up-to", target)
	case target > 0 && conn.end == 0:
		l.a.countRecovery(l, PathWiped, "log-end-offset", conn.end, "copied-up-to", target)
	case target > 0:
		l.a.countRecovery(l, PathCopy, "log-end-offset", conn.end, "copied-up-to", target)
	case conn.end < acked:
		l.a.countRecovery(l, PathShorter, "log-end-offset", conn.end, "was", acked)
	}
	if target > 0 {
		l.f.markIncomplete()
	}
	return nil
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
	return backlog.Item{Item: partlog.Item{Kind: last.Kind, Header: last.Header}}
}

// skipPresent drops batches that the broker already has, and compares the last of them.
func (conn *connection) skipPresent() error {
	p := conn.p
	if conn.agreed {
		return nil
	}
	for {
		if len(p.pending) == 0 {
			p.pending = p.take()
			if len(p.pending) == 0 {
				return nil
			}
		}
		it := p.pending[0]
		switch {
		case it.End() < conn.end:
			p.drop(0)
		case it.End() == conn.end:
			if err := conn.compareLast(p.l.tp.Topic, &it, p.l.compacted.Load()); err != nil {
				return err
			}
			p.last = it.WithoutBytes()
			p.drop(conn.end)
			conn.noteAgreed()
			return nil
		case it.Base < conn.end && conn.mayContinue(&it):
			return conn.appendRest()
		case it.Base < conn.end:
			return repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d", conn.end, it.Base, it.Count)
		default:
			// The broker lost batches that the lane has already passed. Read them again.
			p.startOver()
			return errReconnect
		}
	}
}

// checkExcess quarantines the partition if the broker's log is longer than the committed log. It does so only when this node is
// certain that it has read the whole committed log. Until then the partition is not served.
func (conn *connection) checkExcess() error {
	p, l := conn.p, conn.p.l
	if len(p.pending) > 0 {
		return nil
	}
	l.showOffline(fmt.Sprintf("the broker's log ends at offset %d; this node has not read the committed log that far yet", conn.end), true)
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.f.hasReadUpTo(conn.moment) || !l.source.following || l.requests.restart || len(l.queue.Waiting) > 0 {
		return nil
	}
	part := l.f.machine.Partitions[l.tp]
	if part == nil || conn.end <= part.NextOffset {
		return nil
	}
	return repair.CauseTooLong.Errorf("the broker's log ends at offset %d, but only %d offsets were ever committed: something else writes to it", conn.end, part.NextOffset)
}
