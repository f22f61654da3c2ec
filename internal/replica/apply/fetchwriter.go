package apply

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker/leaderendpoint"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// fetchWriter offers batches to a broker that follows its node. The broker stores them at their own offsets and refuses none for its
// content, so any number may be under way, and a marker is a batch like any other.
type fetchWriter struct {
	conn    *connection
	session FollowerSession
	offers  []leaderendpoint.Batch // reused
	// isProven is set when the broker has stored a batch, and no pending one is held back. Until then checksums are verified: a
	// follower silently drops a partition's batches for one wrong checksum, and that may have ended the previous session.
	isProven bool
}

func (w *fetchWriter) send(context.Context) (awaited <-chan struct{}, err error) {
	p := w.conn.p
	l := p.l
	p.pending = append(p.pending, l.nextBatches()...)
	if p.sent == len(p.pending) {
		return nil, nil
	}
	if settings := l.a.topics.SettingsAwaited(l.tp.Topic); settings != nil {
		return settings, nil
	}

	now := time.Now()
	for added := true; added && p.sent < len(p.pending); {
		added, awaited, err = w.addNext(now)
	}
	if len(w.offers) > 0 {
		lingers := l.beginLinger(p.pending[p.sent-1].End(), now)
		w.session.Offer(w.offers, lingers)
		clear(w.offers)
		w.offers = w.offers[:0]
		if lingers {
			p.checkLinger(now)
		}
	}
	return awaited, err
}

// addNext adds the next pending item to the offers, unless it must wait.
func (w *fetchWriter) addNext(now time.Time) (added bool, awaited <-chan struct{}, err error) {
	p := w.conn.p
	it := &p.pending[p.sent]
	if p.mayBeTruncated(it) {
		return false, nil, nil
	}
	if err := w.checkBase(it); err != nil {
		return false, nil, err
	}
	if err := p.noteOrigin(it); err != nil {
		return false, nil, err
	}

	b := leaderendpoint.Batch{Base: it.Base, End: it.End()}
	if it.Kind == partlog.Marker {
		if decision, err := p.awaitedDecision(it); decision != nil || err != nil {
			return false, decision, err
		}
		producerEpoch, coordinatorEpoch := it.Writer().MarkerEpochs(0)
		raw := kafkawire.AppendMarkerAt(nil, it.Producer, producerEpoch, it.Outcome == partlog.Commit, coordinatorEpoch, now.UnixMilli())
		b.Head = [kafkawire.BatchHeaderLen]byte(raw)
		b.Body = raw[kafkawire.BatchHeaderLen:]
		b.IsAbort = it.Outcome != partlog.Commit
	} else {
		b.Head, b.Body = it.Wire(p.l.tp.Topic)
	}
	if !w.isProven && !kafkawire.ChecksumOK(&b.Head, b.Body) {
		return false, nil, w.refuseCorrupt()
	}

	w.offers = append(w.offers, b)
	p.sentEnd = max(p.sentEnd, b.End)
	p.sent++
	return true, nil, nil
}

// checkBase does what the base offset of a Produce response does. A follower would take a gap in the offsets.
func (w *fetchWriter) checkBase(it *backlog.Item) error {
	p := w.conn.p
	var end int64
	var err error
	if p.sent > 0 {
		end = p.pending[p.sent-1].End()
	} else if end, err = w.session.Stored(); err != nil {
		return fmt.Errorf("%w: %w", errConnectionLost, err)
	}
	if it.Base != end {
		return fmt.Errorf("the broker's log ends at offset %d, and the next batch begins at %d: %w", end, it.Base, errReconnect)
	}
	return nil
}

// refuseCorrupt treats the next item as a broker does in a Produce request, once the broker has all before it.
func (w *fetchWriter) refuseCorrupt() error {
	p := w.conn.p
	if p.sent > 0 {
		return nil
	}
	return p.handleRefusal(&appendError{code: kerr.CorruptMessage.Code, message: "the batch does not match its checksum"}, w.conn)
}

func (w *fetchWriter) collect() error {
	p := w.conn.p
	end, err := w.session.Stored()
	n := 0
	for n < p.sent && p.pending[n].End() <= end {
		n++
	}
	if n > 0 {
		p.sent -= n
		w.isProven = p.sent == len(p.pending)-n || w.isProven
		p.appended(w.conn, n)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errConnectionLost, err)
	}
	return nil
}

func (w *fetchWriter) drain() {
	w.session.Close(w.conn.p.l.a.ctx)
	w.conn.p.sent = 0
}
