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
	"lockstep/internal/sys/mutant"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// attachment is one connection of a pipe. It reads the broker's log end once, and compares it with
// the committed log. The pipe sends nothing until they agree.
type attachment struct {
	p              *pipe
	sess           Session
	copies         *copySession // nil before the first copied batch
	revoked        <-chan struct{}
	results        chan broker.Result // answers, in the order of the appends; nil before the first
	end            int64
	last           kafkawire.Batch // nil if the log is empty, or retention or compaction removed its end
	agreed         bool            // the broker's log end agrees with the committed log
	moment         repair.Moment   // of the read
	success        bool            // an append succeeded
	start          int64           // of the broker's log
	lost           lostCheck
	stableCompared bool      // see compareStable
	endCheckAt     time.Time // when to read the log end, because the newest answer had no offset; zero: never
}

// attach connects to the broker and reads the end of its log. The broker has the topic. A lane
// attaches when the node starts, and after every lost connection: the broker may have restarted
// and lost batches. compareStart then decides where the lane goes on.
func attach(ctx context.Context, p *pipe, revoked <-chan struct{}) (*attachment, error) {
	l := p.l
	if l.shown.state == StateOpening { // only this goroutine changes it
		l.setState(StateAttaching, "")
	}
	sess, err := l.a.cfg.Broker.Session(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to the broker: %w", err)
	}
	if !sess.Fences() && !p.noLateAppends {
		if !watch.Pause(ctx, lateAppends) {
			return nil, context.Cause(ctx)
		}
	}
	p.noLateAppends, p.markers.inFlight = true, false
	failpoint.Hit(failpoint.AttachBefore)
	at := &attachment{p: p, sess: sess, revoked: revoked}
	if err := at.readBroker(ctx); err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.AttachAfter)
	return at, nil
}

// readBroker reads the broker's log end and last batch.
func (at *attachment) readBroker(ctx context.Context) error {
	l := at.p.l
	b := l.a.cfg.Broker
	l.mu.Lock()
	l.start.have = 0 // the broker stores its log start once a minute, so after a crash it may be older
	l.mu.Unlock()
	start, end, err := b.LogEnd(ctx, l.name, l.tp.Partition)
	if err != nil {
		return fmt.Errorf("read the log end offset: %w", err)
	}
	if start, err = at.restoreLogStart(ctx, start, end); err != nil {
		return err
	}
	l.noteBrokerStart(start, true)
	at.start, at.end, at.moment = start, end, l.f.now()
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
	if at.last, _, err = kafkawire.ParseBatch(l.adopted.asCommitted(l.tp.Topic, raw)); err != nil {
		return repair.CauseCorrupt.Errorf("the broker's last batch before offset %d is unreadable: %v", end, err)
	}
	if diff := partlog.Foreign(l.tp.Topic, at.last); diff != "" {
		return repair.CauseForeign.Errorf("the broker's last batch, at offset %d, %s", at.last.BaseOffset(), diff)
	}
	if at.last.IsControl() && !at.last.ChecksumOK() { // its canonical form has another checksum
		return repair.CauseCorrupt.Errorf("the broker's last batch, a marker at offset %d, does not have the checksum that it names", at.last.BaseOffset())
	}
	return nil
}

// compareStart compares the broker's log end with the batches that this lane knows, and with
// the start of its input. If they do not meet, the lane starts over at the newest checkpoint.
func (at *attachment) compareStart() error {
	p, l := at.p, at.p.l
	if mutant.On(mutant.SkipEndOffsetCheck) || mutant.On(mutant.StartOverOnEmptyBroker) && at.end == 0 {
		at.agreed = true
		return nil
	}
	acked := l.progress.acked // only this goroutine changes it
	known := max(acked, l.progress.prevBatch.End())
	if !p.restarting && at.end < known {
		p.startOver()
	}
	if p.restarting {
		if err := at.startFromCheckpoint(acked); err != nil {
			return err
		}
		known = l.progress.prevBatch.End()
	}
	if at.end > known {
		return nil // the next batches tell what must be there
	}
	if p.last == nil && l.progress.prevBatch.Count > 0 {
		p.last = l.progress.prevBatch.WithoutBytes()
	}
	if p.last != nil && p.last.End() == at.end {
		if err := at.compareLast(l.tp.Topic, p.last, l.compacted.Load()); err != nil {
			return err
		}
	}
	at.noteAgreed()
	p.advance(at.end, backlog.Load{})
	return nil
}

// noteAgreed notes that the broker's log agrees with the committed log up to its end.
func (at *attachment) noteAgreed() {
	p, l := at.p, at.p.l
	at.agreed = true
	l.mu.Lock()
	copying := l.copying.target > 0
	l.mu.Unlock()
	if old := p.inCheckpoint || at.end > 0; old && !p.attached && !copying {
		l.a.countRecovery(l, PathReplay, "log-end-offset", at.end)
	}
	p.attached = true
}

// startFromCheckpoint makes the lane's input begin at the newest checkpoint. If the broker's
// log ends below it, the input begins there, with a copy.
func (at *attachment) startFromCheckpoint(acked int64) error {
	p, l := at.p, at.p.l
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
	if at.end < r.pos {
		target = r.pos
		prev, r.pos, r.last = at.lastAsPrevious(), at.end, at.last
	}
	if target > 0 || at.end < acked {
		r.lostFrom = new(at.end)
	}
	p.restarting = false
	l.mu.Lock()
	l.progress.prevBatch, l.source.resume, l.copying.target, l.copying.startIndex = prev, r, target, checkpoint.Index
	l.progress.oldest, l.history.transactions = r.oldest(), l.history.transactions || transactions
	l.mu.Unlock()
	switch {
	case target > 0 && at.end == 0 && l.adopted.state != nil && target == l.adopted.state.NextOffset:
		l.a.countRecovery(l, PathAdopt, "copied-up-to", target)
	case target > 0 && at.end == 0:
		l.a.countRecovery(l, PathWiped, "log-end-offset", at.end, "copied-up-to", target)
	case target > 0:
		l.a.countRecovery(l, PathCopy, "log-end-offset", at.end, "copied-up-to", target)
	case at.end < acked:
		l.a.countRecovery(l, PathShorter, "log-end-offset", at.end, "was", acked)
	}
	if target > 0 {
		l.f.markIncomplete()
	}
	return nil
}

// compareLast compares the broker's last batch with the committed batch that ends at the same
// offset. If the broker removed that batch, or begins with its rest, there is nothing to compare.
func (at *attachment) compareLast(topic uint64, want *backlog.Item, compacted bool) error {
	if at.last == nil || at.last.BaseOffset() <= at.start && partlog.Of(at.last).IsRestOf(want.Header) {
		return nil
	}
	if diff := want.Compare(topic, at.last, compacted); diff != "" {
		return repair.CauseDivergent.Errorf("the broker's last batch %s", diff)
	}
	return nil
}

// lastAsPrevious returns the broker's last batch as the one before the lane's first.
func (at *attachment) lastAsPrevious() backlog.Item {
	b := at.last
	if b == nil || partlog.LastOffset(b)+1 != at.end {
		return backlog.Known(partlog.Header{Base: at.end})
	}
	last := partlog.Of(b)
	return backlog.Item{Item: partlog.Item{Kind: last.Kind, Header: last.Header}}
}

// skipPresent drops batches that the broker already has, and compares the last of them.
func (at *attachment) skipPresent() error {
	p := at.p
	if at.agreed {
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
		case mutant.On(mutant.MarkerTwice) && it.End() == at.end && p.markers.inDoubt(&it):
			at.noteAgreed()
			return nil
		case it.End() < at.end:
			p.drop(0)
		case it.End() == at.end:
			if err := at.compareLast(p.l.tp.Topic, &it, p.l.compacted.Load()); err != nil {
				return err
			}
			p.last = it.WithoutBytes()
			p.drop(at.end)
			at.noteAgreed()
			return nil
		case it.Base < at.end && at.mayContinue(&it):
			return at.appendRest()
		case it.Base < at.end:
			return repair.CauseDivergent.Errorf("the broker's log ends at offset %d, inside the committed batch %d+%d", at.end, it.Base, it.Count)
		default:
			// The broker lost batches since this input began. Read them again.
			p.startOver()
			return errReattach
		}
	}
}

// checkExcess quarantines the partition if the broker's log is longer than the committed log, and
// this node has surely read all of that. Until then the lane does not serve.
func (at *attachment) checkExcess() error {
	p, l := at.p, at.p.l
	if len(p.pending) > 0 {
		return nil
	}
	l.showTrouble(fmt.Sprintf("the broker's log ends at offset %d; the committed log is not read that far yet", at.end))
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.f.hasReadUpTo(at.moment) || !l.source.following || l.requests.restart || len(l.queue.Waiting) > 0 {
		return nil
	}
	part := l.f.machine.Partitions[l.tp]
	if part == nil || at.end <= part.NextOffset {
		return nil
	}
	return repair.CauseTooLong.Errorf("the broker's log ends at offset %d, but only %d offsets were ever committed: something else writes to it", at.end, part.NextOffset)
}
