package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// A broker does not deduplicate transaction markers, and may still write one that came over a connection that is now dead. So
// each attempt to write a marker uses different epochs, and the first one written fences the others
// (partlog.Writer.MarkerEpochs). An attempt that got no response is never reused.
//
// A marker is sent alone, when the broker has everything before it. So at most one marker of a partition is in doubt,
// the one at the broker's log end:
//   - This process remembers which marker got no response, across any number of reconnects.
//   - A marker left in doubt by the previous process can only be the first item that this one appends. It used
//     attempt 0, or the stored one.
//   - A broker that lost the end of its log has restarted, and holds no request from before.

const (
	// maxFencedMarkers is how often in a row, over about four seconds, a broker may reject a marker as fenced although
	// its log does not show it. After that, the broker's epochs are taken to differ from the committed log's.
	maxFencedMarkers = 10

	// endCheckAfter is how long a marker may be the partition's last append before the broker's log end offset is read. The
	// response to a marker has no offset. The next batch's response confirms both, and costs no extra request.
	endCheckAfter = time.Second
)

// markerAttempts is the retry state of a partition's newest marker.
type markerAttempts struct {
	newest    notes.Attempt
	spent     bool        // the broker may still write this attempt, so it must not be reused
	inFlight  bool        // the next response is the marker's
	fenced    int         // how often the broker rejected it as fenced
	pastStart bool        // the broker accepted an item from this process, so no marker of an earlier process is in doubt
	endCheck  *time.Timer // wakes the pipe for checkEnd; nil before the first marker
}

// inDoubt reports whether an item is a marker that the broker may still write from an earlier request.
func (m *markerAttempts) inDoubt(it *backlog.Item) bool {
	if it.Kind == partlog.Marker && it.Writer() == m.newest.Writer {
		return m.spent
	}
	return it.Kind == partlog.Marker && !m.pastStart
}

// note records the response to the oldest item in flight. An attempt that the broker can no longer write may be reused: after
// reconnecting, the broker's log shows whether it was written.
func (m *markerAttempts) note(r *broker.Result) {
	if !m.inFlight {
		return
	}
	m.inFlight = false
	if r.Err != nil {
		m.spent = !errors.Is(r.Err, broker.ErrNotSent)
	} else { // with these two codes the marker is written, but the log end offset may not show it yet
		m.spent = r.Code == kerr.RequestTimedOut.Code || r.Code == kerr.NotEnoughReplicasAfterAppend.Code
	}
}

// sendMarker sends the first pending item, or returns what it waits for. Nothing is in flight.
func (p *pipe) sendMarker(conn *connection, it *backlog.Item) (decision <-chan struct{}, err error) {
	if it.Outcome == partlog.Undecided {
		return nil, repair.CauseDivergent.Errorf("the marker for offset %d was copied without its outcome", it.Base)
	}
	if await := p.l.a.AwaitDecision; await != nil && it.Outcome == partlog.Commit {
		if decision = await(it.Writer(), p.l.tp, it.End()); decision != nil {
			p.askForLaterDecisions()
			return decision, nil
		}
	}
	attempt, err := p.nextAttempt(it)
	if err != nil {
		return nil, err
	}
	m := &broker.Marker{Producer: it.Producer, Commit: it.Outcome == partlog.Commit}
	m.ProducerEpoch, m.CoordinatorEpoch = it.Writer().MarkerEpochs(attempt)
	p.markers.spent = true
	p.markers.inFlight = true
	p.submit(conn, broker.Append{Marker: m})
	failpoint.Hit(failpoint.MarkerSent)
	return nil, nil
}

// askForLaterDecisions lets the queued markers of a copy share one quorum read and one write. The catalog has long forgotten their
// transactions, so each would otherwise need its own.
func (p *pipe) askForLaterDecisions() {
	for i := range p.pending {
		if it := &p.pending[i]; it.Copied && it.Outcome == partlog.Commit {
			p.l.a.AwaitDecision(it.Writer(), p.l.tp, it.End())
		}
	}
}

// nextAttempt returns an attempt number that cannot be in flight. A number above 0 is persisted first.
func (p *pipe) nextAttempt(it *backlog.Item) (int, error) {
	l := p.l
	m := &p.markers
	if w := it.Writer(); w != m.newest.Writer {
		m.spent = m.inDoubt(it) // before the newest attempt is replaced
		m.newest = notes.Attempt{Writer: w}
		m.fenced = 0
		if stored, _ := l.a.notes.Attempts.Get(l.tp); stored.Writer == w {
			m.newest = stored
			m.spent = true
		}
	}
	if !m.spent {
		return m.newest.Attempt, nil
	}
	next := notes.Attempt{Writer: m.newest.Writer, Attempt: m.newest.Attempt + 1}
	if next.Attempt >= partlog.MarkerAttempts {
		return 0, repair.CauseRefused.Errorf("the marker for offset %d got no response in all %d attempts, and another could be written twice: check the broker's own log",
			it.Base, partlog.MarkerAttempts)
	}
	failpoint.Hit(failpoint.AttemptBefore)
	if err := l.a.notes.Attempts.PutTogether(l.tp, next); err != nil {
		return 0, fmt.Errorf("store a marker's attempt (check the disk of data_dir): %w", err)
	}
	failpoint.Hit(failpoint.AttemptAfter)
	m.newest = next
	m.spent = false
	return next.Attempt, nil
}

// handleMarkerResponse handles the broker's response to a marker. Unlike a rejected batch, a rejected marker is never truncated:
// the transaction is already decided.
func (p *pipe) handleMarkerResponse(r *broker.Result, conn *connection) error {
	failpoint.Hit(failpoint.MarkerResponded)
	m := &p.markers
	if r.Code != 0 {
		err := fmt.Errorf("the marker for offset %d: %w", p.pending[0].Base, &broker.CodeError{Code: r.Code, Message: r.Message})
		if r.Code != kerr.InvalidProducerEpoch.Code && r.Code != kerr.TransactionCoordinatorFenced.Code {
			return err
		}
		m.fenced++
		if m.fenced >= maxFencedMarkers {
			return repair.CauseDivergent.Errorf("%v, %d times in a row, and its log has no such marker", err, m.fenced)
		}
		return fmt.Errorf("%w, so an earlier attempt may have been written: %w", err, errReconnect)
	}
	m.fenced = 0
	conn.endCheckAt = time.Now().Add(endCheckAfter)
	wake := p.l.requests.wake
	if m.endCheck == nil {
		m.endCheck = time.AfterFunc(endCheckAfter, func() { watch.Signal(wake) })
	} else {
		m.endCheck.Reset(endCheckAfter)
	}
	p.appended(conn)
	return nil
}

// checkEnd compares the broker's log end with the newest marker's, if no batch has followed for a while.
func (conn *connection) checkEnd(ctx context.Context) error {
	p := conn.p
	l := conn.p.l
	if conn.endCheckAt.IsZero() || p.sent > 0 || time.Now().Before(conn.endCheckAt) {
		return nil
	}
	conn.endCheckAt = time.Time{}
	switch _, end, err := l.a.cfg.Broker.LogEnd(ctx, l.name, l.tp.Partition); {
	case err != nil:
		return fmt.Errorf("read the log end offset: %w", err)
	case end > p.last.End():
		return repair.CauseBaseOffset.Errorf("the broker's log ends at offset %d after the marker committed at offset %d: something else writes to it", end, p.last.Base)
	case end < p.last.End():
		return fmt.Errorf("the broker's log ends at offset %d, before the marker at %d: %w", end, p.last.Base, errReconnect)
	}
	return nil
}

// renewAttempts resets a marker's exhausted attempts when a quarantine ends. By then the topic has been rebuilt, or an operator
// has checked it.
func (p *pipe) renewAttempts() {
	l := p.l
	p.markers.fenced = 0
	p.wrongStable = nil
	if stored, _ := l.a.notes.Attempts.Get(l.tp); stored.Attempt < partlog.MarkerAttempts-1 {
		return
	}
	p.markers = markerAttempts{}
	if err := l.a.notes.Attempts.Delete(l.tp); err != nil {
		l.a.log.Error("cannot delete the attempts of a marker: check the disk of data_dir", "error", err)
	}
}
