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

// pipe sends a lane's batches to the broker and checks the responses. It outlives the connections that it uses. Only
// the lane's goroutine uses it.
type pipe struct {
	l                 *lane
	pending           []backlog.Item // batches without a response, oldest first; pending[:sent] are in flight
	sent              int
	sentEnd           int64         // the broker's log cannot end above it, unless its files were changed
	last              *backlog.Item // the newest batch that the broker is known to have, without its bytes
	sequenceRefusals  int           // responses in a row with a sequence error or without an offset
	failures          failureStreak
	markers           markerAttempts
	wrongStable       *stableFinding // found on the previous connection; nil: none
	keylessChecks     int            // how many more batches to search for records without a key
	oldRefusal        bool           // the stored refusal is from before the restart, and its batch may be truncated
	restarting        bool           // the next connection resumes at the newest checkpoint; until then no batch is queued
	inCheckpoint      bool           // the partition came with the checkpoint, not with an entry
	everAgreed        bool           // the broker's log agreed with the committed log at least once
	sentOld           bool           // the last batch sent was so old that the broker may forget its producer, and not recognise a repeat
	written           Work           // advance shows it in the lane's history
	deletionRefused   bool           // the broker refused the last DeleteRecords
	lacksTransactions bool           // the log has said that the broker does not support the partition's transactions
	noLateAppends     bool           // no batch sent earlier can still reach the broker; false at startup, as the previous process may have sent one
}

// send sends as many batches as may be in flight. If the broker must get the topic's settings or a transaction's decision
// first, it returns a channel to wait on.
func (p *pipe) send(ctx context.Context, conn *connection) (settings <-chan struct{}, err error) {
	l := p.l
	now := time.Now()
	for p.sent < backlog.MaxInFlight {
		if p.sent == len(p.pending) {
			p.pending = append(p.pending, l.nextBatches()...)
			if p.sent == len(p.pending) {
				return nil, nil
			}
		}
		if p.sent > 0 && !p.canPipeline(conn, now) {
			l.hurry(l.view()) // the next item must wait for the responses to the lingering ones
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
			if err := l.copied.trust.MarkCopied(); err != nil {
				return nil, err
			}
		}
		if it.Kind == partlog.Marker {
			return p.sendMarker(conn, it)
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
	a.Topic = p.l.name
	a.Partition = p.l.tp.Partition
	conn.inUse().Append(a, func(r broker.Result) { results <- r })
}

// canPipeline reports whether the next batch may be sent before the response to the previous one. That is safe only if
// the broker, having refused the previous batch, would refuse the next for its sequence number. It would not if it
// checks no sequences, does not know the producer, or expires it because of old timestamps. So all batches in flight
// have the producer id and epoch of the last acknowledged one, and a marker is sent alone.
func (p *pipe) canPipeline(conn *connection, now time.Time) bool {
	next := &p.pending[p.sent]
	since := p.l.a.fencedSince(now)
	return conn.success && conn.sess.Fences() && p.last.Fences(next, since) && p.pending[p.sent-1].Fences(next, since)
}

// handleResponse handles the broker's response to the oldest batch in flight.
func (p *pipe) handleResponse(r *broker.Result, conn *connection) error {
	p.sent--
	p.markers.note(r)
	if r.Err != nil {
		p.failures = failureStreak{}
		p.noLateAppends = false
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
	p.sequenceRefusals = 0
	p.failures = failureStreak{}
	conn.success = true
	p.markers.pastStart = true
	p.last = p.pending[0].WithoutBytes()
	p.written.count(&p.pending[0].Item)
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
			p.sent = 0
			p.noLateAppends = false
			return
		case <-p.l.a.ctx.Done():
			p.sent = 0
			return
		}
	}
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
	accepted, err := p.forgetRefusal(end)
	if err != nil {
		l.a.cancel(err) // a node that cannot write its disk must stop
		return
	}
	l.mu.Lock()
	l.queue.Release(n)
	l.history.work.Written = p.written.Written
	l.history.work.Transactional = p.written.Transactional
	if accepted {
		l.refusal.saved = nil
	}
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
