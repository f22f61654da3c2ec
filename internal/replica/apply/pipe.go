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
)

// maxSequenceRefusals is the number of consecutive sequence errors after which the lane quarantines the partition.
const maxSequenceRefusals = 5

// lateAppends is how long a lane waits after a lost connection if the broker does not recognise duplicates: it may still append
// what it received. If it appends even later, the next batch gets a wrong offset and the lane quarantines the partition.
const lateAppends = 500 * time.Millisecond

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second

	// refusedBackoff is the pause before a refused batch is tried again. An operator may have
	// changed the broker's settings.
	refusedBackoff = 5 * time.Second
)

// pipe sends a lane's batches to the broker and checks the responses. It outlives the connections that it uses. Only
// the lane's goroutine uses it.
type pipe struct {
	l                *lane
	pending          []backlog.Item // batches without a response, oldest first; pending[:sent] are in flight
	sent             int
	sentEnd          int64         // the broker's log cannot end above it, unless its files were changed
	last             *backlog.Item // the newest batch that the broker is known to have, without its bytes
	sequenceRefusals int           // responses in a row with a sequence error or without an offset
	failures         failureStreak
	markers          markerAttempts
	wrongStable      *stableFinding // found on the previous connection; nil: none
	keylessChecks    int            // how many more batches to search for records without a key
	oldRefusal       bool           // the stored refusal is from before the restart, and its batch may be truncated
	restarting       bool           // the next connection resumes at the newest checkpoint; until then no batch is queued
	inCheckpoint     bool           // the partition came with the checkpoint, not with an entry
	everAgreed       bool           // the broker's log agreed with the committed log at least once
	sentOld          bool           // the last batch sent was so old that the broker may forget its producer, and not recognise a repeat
	noLateAppends    bool           // no batch sent earlier can still reach the broker; false at startup, as the previous process may have sent one
}

// serve connects once and appends until an error. After it returns, nothing that it sent can still reach the broker's
// log, unless the connection was lost.
func (p *pipe) serve(ctx context.Context) error {
	if err := p.l.a.cfg.Broker.WaitUp(ctx); err != nil {
		return err
	}

	// The session comes first, so that its loss shows any restart of the broker after Ensure has checked the topic's id.
	sess, err := p.l.a.cfg.Broker.Session(ctx)
	if err != nil {
		return fmt.Errorf("connect to the broker: %w", err)
	}

	permit, err := p.l.a.topics.Ensure(ctx, p.l.tp)
	if err != nil {
		return err
	}
	defer permit.Release()

	conn, err := connect(ctx, p, sess, permit.Revoked)
	if err != nil {
		return err
	}
	defer p.drain(conn)
	return p.flow(ctx, conn)
}

// flow moves batches from the queue to the broker.
func (p *pipe) flow(ctx context.Context, conn *connection) error {
	if err := conn.compareStart(); err != nil {
		return err
	}
	for {
		awaited, err := p.step(ctx, conn)
		if err != nil {
			return err
		}
		select {
		case <-p.l.requests.wake:
		case <-awaited:
		case r := <-conn.results:
			if err := p.handleResponse(&r, conn); err != nil {
				return err
			}
		case <-conn.sess.Done():
			return errConnectionLost
		case <-conn.revoked:
			return fmt.Errorf("the topic is being created again on the broker: %w", errReconnect)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// step compares logs or sends batches, as far as it can without waiting for a response. If the next step depends on a leader's
// applied index, the topic's settings or the test of the broker's transaction support, awaited is closed when that changes.
func (p *pipe) step(ctx context.Context, conn *connection) (awaited <-chan struct{}, err error) {
	if p.hasRequests() {
		return nil, errReconnect
	}
	if err := conn.skipPresent(); err != nil {
		return nil, err
	}
	if p.hasRequests() { // the broker has a batch that it had refused, and nothing would wake the lane to read the later ones
		return nil, errReconnect
	}
	if conn.agreed {
		if awaited, err = p.work(ctx, conn); err != nil {
			return nil, err
		}
	} else {
		_, awaited = p.l.f.leaderApplied.Changed()
		if err := conn.checkExcess(); err != nil {
			return nil, err
		}
	}
	startCatchUp(p.l) // last, because comparing frees memory that the catch-up may need
	return awaited, nil
}

// work is the step of a lane whose broker's log agrees with the committed log.
func (p *pipe) work(ctx context.Context, conn *connection) (awaited <-chan struct{}, err error) {
	if err := conn.checkLost(ctx); err != nil {
		return nil, err
	}
	txnUnsupported, awaited := p.l.whyTxnUnsupported()
	if txnUnsupported == "" {
		if err := conn.compareStable(ctx); err != nil {
			return nil, err
		}
		if loaded, err := conn.awaitedLoad(ctx); err != nil {
			return nil, err
		} else if loaded != nil {
			return loaded, p.updateState(ctx, "")
		}
	}
	if err := p.deleteRecords(ctx); err != nil {
		return nil, err
	}
	if err := p.l.advanceComparison(ctx); err != nil {
		return nil, err
	}
	if err := p.updateState(ctx, txnUnsupported); err != nil || txnUnsupported != "" {
		return awaited, err
	}
	if !conn.methodChosen {
		return awaited, nil // there is nothing to send yet, and the first batch wakes the lane
	}
	if p.oldRefusal {
		_, awaited = p.l.f.leaderApplied.Changed()
	}
	if settings, err := p.send(ctx, conn); settings != nil || err != nil {
		return settings, err
	}
	return awaited, conn.checkEnd(ctx)
}

// updateState sets the lane's state. txnUnsupported, if not empty, is why the broker must not host the partition. After a copy it
// may return errReconnect, because reconnecting deletes the leading fillers and compares the last stable offset.
func (p *pipe) updateState(ctx context.Context, txnUnsupported string) error {
	l := p.l
	missing := l.f.log.Missing()
	l.mu.Lock()
	newlyUnsupported, transactions := txnUnsupported != "" && !l.progress.txnUnsupported, l.history.transactions
	l.progress.compared, l.progress.txnUnsupported = true, txnUnsupported != ""
	state, reason := StateReady, ""
	switch {
	case txnUnsupported != "":
		state, reason = StateConnecting, txnUnsupported
	case l.refusal.current != nil:
		state, reason = StateRefused, l.refusal.current.String()
	case l.progress.acked < l.copying.target || l.copying.keys.due || l.copying.comparison != nil || l.copying.load != nil:
		state, reason = StateCopying, l.copying.reason(l.progress.acked)
	}
	done := state == StateReady && l.copying.target > 0
	if done {
		l.copying.target, l.copying.err = 0, ""
	}
	note := state == StateReady && missing > l.copying.completeIndex && l.copying.startIndex >= missing
	l.unblock()
	l.mu.Unlock()
	if newlyUnsupported {
		l.a.log.Error("this node does not serve a partition with transactions", "topic", l.name, "partition", l.tp.Partition, "reason", txnUnsupported)
	}
	if note {
		if err := p.noteCopied(missing); err != nil {
			return err
		}
	}
	if done {
		l.a.log.Info("copied the records that the broker was missing", "topic", l.name, "partition", l.tp.Partition, "group", l.f.id)
	}
	if len(p.pending) == 0 {
		p.advance(l.progress.acked, backlog.Load{})
	}
	if done && (transactions || l.a.fetcher.StartsAboveZero(l.tp)) {
		return errReconnect
	}
	l.setState(state, reason)
	if state == StateCopying {
		startKeyComparison(ctx, l)
	}
	return nil
}

// send sends as many batches as may be in flight. If the broker must get the topic's settings first,
// it returns a channel to wait on.
func (p *pipe) send(ctx context.Context, conn *connection) (settings <-chan struct{}, err error) {
	l, now := p.l, time.Now()
	for p.sent < backlog.MaxInFlight {
		if p.sent == len(p.pending) {
			p.pending = append(p.pending, p.take()...)
			if p.sent == len(p.pending) {
				return nil, nil
			}
		}
		if p.sent > 0 && !p.canPipeline(conn, now) {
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
		if ready, err := conn.route(ctx, it, now); !ready || err != nil {
			return nil, err
		}
		if err := p.noteFlatEnd(it); err != nil {
			return nil, err
		}
		if it.Copied {
			if err := l.copying.trust.MarkCopied(); err != nil {
				return nil, err
			}
		}
		if it.Kind == partlog.Marker {
			return nil, p.sendMarker(conn, it)
		}
		head, body := it.Wire(l.tp.Topic)
		p.sentOld = !it.IsFenced(l.a.fencedSince(now))
		lingers := p.mayLinger(conn, it, now)
		p.submit(conn, broker.Append{Head: head, Body: body, MayWait: lingers})
		if lingers {
			p.checkLinger(conn, now)
		}
	}
	return nil, nil
}

// submit gives the next pending item to the session.
func (p *pipe) submit(conn *connection, a broker.Append) {
	a.Step = p.pending[p.sent].Step()
	p.sentEnd = max(p.sentEnd, p.pending[p.sent].End())
	p.sent++
	if conn.results == nil { // most lanes never send anything
		conn.results = make(chan broker.Result, backlog.MaxInFlight)
	}
	results := conn.results
	a.Topic, a.Partition = p.l.name, p.l.tp.Partition
	conn.inUse().Append(a, func(r broker.Result) { results <- r })
}

// canPipeline reports whether the next batch may be sent before the response to the previous one. That is safe only if
// the broker, having refused the previous batch, would refuse the next for its sequence number. It would not if it
// checks no sequences, does not know the producer, or expires it because of old timestamps. So all batches in flight
// have the producer id and epoch of the last acknowledged one, and a marker is sent alone.
func (p *pipe) canPipeline(conn *connection, now time.Time) bool {
	next, since := &p.pending[p.sent], p.l.a.fencedSince(now)
	return conn.success && conn.sess.Fences() && p.last.Fences(next, since) && p.pending[p.sent-1].Fences(next, since)
}

// handleResponse handles the broker's response to the oldest batch in flight.
func (p *pipe) handleResponse(r *broker.Result, conn *connection) error {
	p.sent--
	p.markers.note(r)
	if r.Err != nil {
		p.failures, p.noLateAppends = failureStreak{}, false
		return fmt.Errorf("%w: append: %w", errConnectionLost, r.Err)
	}
	if p.pending[0].Kind == partlog.Marker {
		return p.handleMarkerResponse(r, conn)
	}
	if r.Code != 0 {
		ref := &appendError{code: r.Code, message: r.Message, ofTransaction: p.pending[0].Kind == partlog.Transactional}
		permanent := p.failures.isPermanent(ref, &p.pending[0])
		switch {
		case permanent && p.replaceKeyless(ref, conn):
			return fmt.Errorf("%w: the broker rejects records without a key in a compacted topic", errReconnect)
		case permanent && p.pending[0].Copied:
			return repair.CauseRefused.Errorf("%v at offset %d: this broker refuses a batch that the other brokers have", ref, p.pending[0].Base)
		case permanent:
			p.holdRefused(ref)
		case ref.badSequence():
			p.sequenceRefusals++
			if p.sequenceRefusals >= maxSequenceRefusals {
				return repair.CauseRefused.Errorf("%v at offset %d, %d times in a row", ref, p.pending[0].Base, p.sequenceRefusals)
			}
		}
		return ref
	}
	it := p.pending[0]
	switch {
	case r.BaseOffset == it.Base:
	case r.BaseOffset < 0: // unknown offset: reconnect, and read the log end offset
		p.sequenceRefusals++
		if p.sequenceRefusals >= maxSequenceRefusals {
			return repair.CauseBaseOffset.Errorf("the broker does not say where it put the batch committed at offset %d, %d times in a row", it.Base, p.sequenceRefusals)
		}
		return fmt.Errorf("append response has no offset: %w", errReconnect)
	default:
		return repair.CauseBaseOffset.Errorf("the broker put the batch committed at offset %d at offset %d", it.Base, r.BaseOffset)
	}
	conn.endCheckAt = time.Time{}
	p.appended(conn)
	return nil
}

// appended notes that the broker took the first pending item.
func (p *pipe) appended(conn *connection) {
	p.sequenceRefusals, p.failures = 0, failureStreak{}
	conn.success, p.markers.pastStart = true, true
	p.last = p.pending[0].WithoutBytes()
	p.l.countWritten(&p.pending[0].Item)
	p.drop(p.last.End())
	failpoint.Hit(failpoint.AppendProcessed)
}

// drain waits for all responses. Otherwise a late append could land after the next read of the log end offset, or in a
// new topic of the same name.
func (p *pipe) drain(conn *connection) {
	if p.sent > 0 {
		conn.inUse().Hurry()
	}
	for ; p.sent > 0; p.sent-- {
		select {
		case r := <-conn.results:
			p.markers.note(&r)
			if r.Err != nil {
				p.noLateAppends = false
			}
		case <-conn.inUse().Done():
			if len(conn.results) > 0 {
				p.markers.note(new(<-conn.results)) // an unsent marker can reuse its attempt number
			}
			p.sent, p.noLateAppends = 0, false
			return
		case <-p.l.a.ctx.Done():
			p.sent = 0
			return
		}
	}
}

// noteCopied persists, before a copied log is served, that it may hold batches of the skipped Raft entries up to missing.
func (p *pipe) noteCopied(missing uint64) error {
	l := p.l
	if err := l.a.notes.Copied.PutTogether(l.tp, missing); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copying.completeIndex = missing
	return nil
}

// drop removes the first pending batch, which the broker has. The broker's log is verified up to end; 0: not yet.
func (p *pipe) drop(end int64) {
	it := p.pending[0]
	p.pending[0] = backlog.Item{}
	p.pending = p.pending[1:]
	p.advance(end, it.Load())
}

// advance notes that the broker has everything below end, and notifies the waiters. n is the load to release.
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
	served.notify(nil)
}
