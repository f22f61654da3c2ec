package apply

import (
	"context"
	"fmt"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/mutant"
)

// maxSequenceRefusals in a row, without progress, show that attaching again does not repair the
// broker's sequence.
const maxSequenceRefusals = 5

// lateAppends is how long a lane waits after a lost connection if the broker does not recognise
// repeats: it may still append what it received. If it appends even later, the next batch gets
// a wrong offset and the lane quarantines the partition.
const lateAppends = 500 * time.Millisecond

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second

	// refusedBackoff is the pause before a refused batch is tried again. An operator may have
	// changed the broker's settings.
	refusedBackoff = 5 * time.Second
)

// pipe has a lane's batches on their way to the broker, through one attachment after the other.
// Only the lane's goroutine uses it.
type pipe struct {
	l                *lane
	pending          []backlog.Item // batches without an answer, oldest first; pending[:sent] are in flight
	sent             int
	last             *backlog.Item // the newest batch that the broker is known to have, without its bytes
	sequenceRefusals int           // answers in a row with a refused sequence or without an offset
	failures         failureStreak
	markers          markerAttempts
	wrongStable      *stableFinding // of the last attach; nil: none
	keylessChecks    int            // how many more batches to search for records without a key
	oldRefusal       bool           // the stored refusal is from before the restart, and its batch may be truncated
	restarting       bool           // the next attach begins at the newest checkpoint; until then no batch is pushed
	inCheckpoint     bool           // the partition came with the checkpoint, not with an entry
	attached         bool           // the broker's log agreed with the committed log at least once
	noLateAppends    bool           // no unanswered batch can still reach the broker; false after a start, because the node's last process may have sent one
}

// serve attaches once and appends until an error. After it returns, nothing that it sent can
// still reach the broker's log, unless the connection was lost.
func (p *pipe) serve(ctx context.Context) error {
	if err := p.l.a.cfg.Broker.WaitUp(ctx); err != nil {
		return err
	}
	permit, err := p.l.a.topics.Ensure(ctx, p.l.tp)
	if err != nil {
		return err
	}
	defer permit.Release()
	at, err := attach(ctx, p, permit.Revoked)
	if err != nil {
		return err
	}
	defer p.drain(at)
	return p.flow(ctx, at)
}

// flow moves batches from the queue to the broker.
func (p *pipe) flow(ctx context.Context, at *attachment) error {
	if err := at.compareStart(); err != nil {
		return err
	}
	for {
		awaited, err := p.step(ctx, at)
		if err != nil {
			return err
		}
		select {
		case <-p.l.requests.wake:
		case <-awaited:
		case r := <-at.results:
			if err := p.answered(&r, at); err != nil {
				return err
			}
		case <-at.sess.Done():
			return errConnectionLost
		case <-at.revoked:
			return fmt.Errorf("the topic is being created again on the broker: %w", errReattach)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// step does what is due now. If the next step depends on a leader's applied index, the topic's
// settings or the broker's examination, awaited is closed when there is news of them.
func (p *pipe) step(ctx context.Context, at *attachment) (awaited <-chan struct{}, err error) {
	if p.hasRequests() {
		return nil, errReattach
	}
	if err := at.skipPresent(); err != nil {
		return nil, err
	}
	if at.agreed {
		if awaited, err = p.work(ctx, at); err != nil {
			return nil, err
		}
	} else {
		_, awaited = p.l.f.leaderApplied.Changed()
		if err := at.checkExcess(); err != nil {
			return nil, err
		}
	}
	startCatchUp(p.l) // last, because comparing frees memory that the catch-up may need
	return awaited, nil
}

// work is the step of a lane whose broker's log agrees with the committed log.
func (p *pipe) work(ctx context.Context, at *attachment) (awaited <-chan struct{}, err error) {
	if err := at.checkLost(ctx); err != nil {
		return nil, err
	}
	barred, awaited := p.l.whyBarred()
	if barred == "" {
		if err := at.compareStable(ctx); err != nil {
			return nil, err
		}
	}
	if err := p.deleteRecords(ctx); err != nil {
		return nil, err
	}
	if err := p.updateState(ctx, barred); err != nil || barred != "" {
		return awaited, err
	}
	if p.oldRefusal {
		_, awaited = p.l.f.leaderApplied.Changed()
	}
	if settings, err := p.send(ctx, at); settings != nil || err != nil {
		return settings, err
	}
	return awaited, at.checkEnd(ctx)
}

// updateState shows the lane as ready, copying or refused, or why it is barred. After a copy it may
// ask for another attach, which raises the broker's log start above fillers, and compares the stable
// offset.
func (p *pipe) updateState(ctx context.Context, barred string) error {
	l := p.l
	missing := l.f.log.Missing()
	l.mu.Lock()
	newlyBarred, transactions := barred != "" && !l.progress.barred, l.history.transactions
	l.progress.compared, l.progress.barred = true, barred != ""
	state, reason := StateReady, ""
	switch {
	case barred != "":
		state, reason = StateAttaching, barred
	case l.refusal.current != nil:
		state, reason = StateRefused, l.refusal.current.String()
	case l.progress.acked < l.copying.target || l.copying.keys.due:
		state, reason = StateCopying, l.copying.reason(l.progress.acked)
	}
	done := state == StateReady && l.copying.target > 0
	if done {
		l.copying.target, l.copying.err = 0, ""
	}
	note := state == StateReady && missing > l.copying.completeIndex && l.copying.startIndex >= missing
	l.unblock()
	l.mu.Unlock()
	if newlyBarred {
		l.a.log.Error("this node does not serve a partition with transactions", "topic", l.name, "partition", l.tp.Partition, "reason", barred)
	}
	if note {
		if err := p.noteCopied(missing); err != nil {
			return err
		}
	}
	if done {
		l.a.log.Info("copied what the broker lacked", "topic", l.name, "partition", l.tp.Partition, "group", l.f.id)
	}
	if len(p.pending) == 0 {
		p.advance(l.progress.acked, backlog.Load{})
	}
	if done && (transactions || l.a.copier != nil && l.a.copier.StartsAboveZero(l.tp)) {
		return errReattach
	}
	l.setState(state, reason)
	if state == StateCopying {
		startKeyProof(ctx, l)
	}
	return nil
}

// send sends as many batches as may be in flight. If the broker must get the topic's settings first,
// it returns a channel to wait on.
func (p *pipe) send(ctx context.Context, at *attachment) (settings <-chan struct{}, err error) {
	l, now := p.l, time.Now()
	for p.sent < backlog.MaxInFlight {
		if p.sent == len(p.pending) {
			p.pending = append(p.pending, p.take()...)
			if p.sent == len(p.pending) {
				return nil, nil
			}
		}
		if p.sent > 0 && !p.canPipeline(at, now) {
			p.endLinger()
			return nil, nil
		}
		if settings = l.a.topics.SettingsAwaited(l.tp.Topic); settings != nil {
			return settings, nil
		}
		p.dropKeyless(p.sent)
		it := &p.pending[p.sent]
		if p.mayBeTruncated(it) {
			return nil, nil
		}
		if ready, err := at.route(ctx, it, now); !ready || err != nil {
			return nil, err
		}
		if err := p.noteFlatEnd(it); err != nil {
			return nil, err
		}
		if it.Kind == partlog.Marker {
			return nil, p.sendMarker(at, it)
		}
		head, body := it.Wire(l.tp.Topic)
		rides := p.mayRide(at, it, now)
		p.hand(at, broker.Append{Head: head, Body: body, MayWait: rides})
		if rides {
			p.checkLinger(at, now)
		}
	}
	return nil, nil
}

// hand gives the next pending item to the session.
func (p *pipe) hand(at *attachment, a broker.Append) {
	a.Step = p.pending[p.sent].Step()
	p.sent++
	if at.results == nil { // most lanes never send anything
		at.results = make(chan broker.Result, backlog.MaxInFlight)
	}
	results := at.results
	a.Topic, a.Partition = p.l.name, p.l.tp.Partition
	at.inUse().Append(a, func(r broker.Result) { results <- r })
}

// canPipeline reports whether the broker would refuse the next batch if it refused the one
// before. Only then may the next one follow without an answer. The broker would not if it checks no
// sequences, does not know their producer, or forgets it because of old timestamps. So all batches in
// flight have the identity of the last answered one, and a marker goes alone.
func (p *pipe) canPipeline(at *attachment, now time.Time) bool {
	next := &p.pending[p.sent]
	return at.success && at.sess.Fences() && p.last.Fences(next, now) && p.pending[p.sent-1].Fences(next, now)
}

// answered handles the broker's answer to the oldest batch in flight.
func (p *pipe) answered(r *broker.Result, at *attachment) error {
	p.sent--
	p.markers.note(r)
	if r.Err != nil {
		p.failures, p.noLateAppends = failureStreak{}, false
		return fmt.Errorf("%w: append: %w", errConnectionLost, r.Err)
	}
	if p.pending[0].Kind == partlog.Marker {
		return p.markerAnswered(r, at)
	}
	if r.Code != 0 {
		ref := &appendError{code: r.Code, message: r.Message, ofTransaction: p.pending[0].Kind == partlog.Transactional}
		permanent := p.failures.isPermanent(ref, &p.pending[0])
		switch {
		case permanent && p.replaceKeyless(ref, at):
			return fmt.Errorf("%w: the broker rejects records without a key in a compacted topic", errReattach)
		case permanent && p.pending[0].Copied:
			return repair.CauseRefused.Errorf("%v at offset %d: this broker refuses what the others hold", ref, p.pending[0].Base)
		case permanent:
			p.holdRefused(ref)
		case ref.badSequence():
			if p.sequenceRefusals++; p.sequenceRefusals >= maxSequenceRefusals {
				return repair.CauseRefused.Errorf("%v at offset %d, %d times in a row", ref, p.pending[0].Base, p.sequenceRefusals)
			}
		}
		return ref
	}
	it := p.pending[0]
	switch {
	case r.BaseOffset == it.Base, mutant.On(mutant.IgnoreBaseOffset), mutant.On(mutant.StartOverOnEmptyBroker):
	case r.BaseOffset < 0: // unknown offset: the next attach reads the log end
		if p.sequenceRefusals++; p.sequenceRefusals >= maxSequenceRefusals {
			return repair.CauseBaseOffset.Errorf("the broker does not say where it put the batch committed at offset %d, %d times in a row", it.Base, p.sequenceRefusals)
		}
		return fmt.Errorf("append response has no offset: %w", errReattach)
	default:
		return repair.CauseBaseOffset.Errorf("the broker put the batch committed at offset %d at offset %d", it.Base, r.BaseOffset)
	}
	at.endCheckAt = time.Time{}
	p.appended(at)
	return nil
}

// appended notes that the broker took the first pending item.
func (p *pipe) appended(at *attachment) {
	p.sequenceRefusals, p.failures = 0, failureStreak{}
	at.success, p.markers.pastStart = true, true
	p.last = p.pending[0].WithoutBytes()
	p.drop(p.last.End())
	failpoint.Hit(failpoint.AppendProcessed)
}

// drain waits for all answers. Otherwise a late append could follow the next read of the log
// end, or reach another topic of that name.
func (p *pipe) drain(at *attachment) {
	if p.sent > 0 {
		at.inUse().Hurry()
	}
	for ; p.sent > 0; p.sent-- {
		select {
		case r := <-at.results:
			if p.markers.note(&r); r.Err != nil {
				p.noLateAppends = false
			}
		case <-at.inUse().Done():
			if len(at.results) > 0 {
				p.markers.note(new(<-at.results)) // a marker that never left keeps its attempt
			}
			p.sent, p.noLateAppends = 0, false
			return
		case <-p.l.a.ctx.Done():
			p.sent = 0
			return
		}
	}
}

// noteCopied stores that the lane is about to serve a copy. It may hold the batches of entries
// up to missing, which this node's log never had.
func (p *pipe) noteCopied(missing uint64) error {
	l := p.l
	if err := l.a.notes.copied.PutTogether(l.tp, missing); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copying.completeIndex = missing
	return nil
}

// drop removes the first pending batch, which the broker has. The broker's log was compared up
// to end; 0: not yet.
func (p *pipe) drop(end int64) {
	it := p.pending[0]
	p.pending[0] = backlog.Item{}
	p.pending = p.pending[1:]
	p.advance(end, it.Load())
}

// advance notes that the broker holds everything below end, and answers those who wait for that.
// n has left the pipe.
func (p *pipe) advance(end int64, n backlog.Load) {
	l := p.l
	if err := p.forgetRefusal(end); err != nil {
		l.a.cancel(err) // a node that cannot write its disk must stop
		return
	}
	l.mu.Lock()
	l.queue.Release(n)
	l.progress.ack(end)
	if l.refusal.current != nil && l.progress.acked > l.refusal.current.Offset {
		l.refusal.current = nil
		l.requests.restart = true // the lane dropped what followed the refused batch
	}
	l.progress.oldest = p.oldest()
	l.unblock()
	served := l.takeServed()
	l.mu.Unlock()
	served.answer(nil)
}
