package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// errNotServed means that this node does not serve the partition, so nothing can be compared.
var errNotServed = errors.New("the partition is not served at the moment")

// errMayBeDeleted means that the log lacks its beginning, and it is not known yet whether that deletion was committed.
var errMayBeDeleted = errors.New("the node has not read whether the first records were deleted")

// step is one step of the scrub (see scrub.go). It checks a log's start and end offsets, and reads about budget bytes of it.
// With budget 0 it reads only new batches of a log that was read completely. It reports whether there is more. After an error
// nothing is known about the log.
func (s *Scrubber) step(ctx context.Context, sl *scrubbedLog, budget int64) (more bool, err error) {
	p := sl.p
	view, _, ok := p.View()
	want := p.Committed()
	if !ok || want == nil {
		sl.read = nil
		return false, errNotServed
	}
	if view != sl.view {
		s.reset(sl, view)
	}
	_, acked, _ := p.View()
	to := min(want.NextOffset, acked)
	start, end, err := s.cfg.Broker.LogEnd(ctx, p.Topic(), p.TP().Partition)
	if err != nil {
		return false, err
	}
	if end < to {
		if now, _, still := p.View(); still && now == view {
			s.log.Warn("the broker's log ends before what it acknowledged: the partition reconnects",
				"topic", p.Topic(), "partition", p.TP().Partition, "log-end-offset", end, "acknowledged", to)
			p.Reconnect(fmt.Sprintf("the broker's log ends at offset %d, it acknowledged up to %d", end, to))
		}
		return false, errNotServed
	}
	f, err := s.checkExcess(ctx, sl, end)
	if f == nil && err == nil {
		f, err = s.checkStable(ctx, sl, max(start, want.LogStart))
	}
	if err != nil {
		return false, err
	}
	if f == nil && (budget > 0 || sl.complete) {
		// A broker may have deleted records, and report its old log start after a restart.
		f, err = s.readOn(ctx, sl, want, max(start, min(want.LogStart, to)), to, max(budget, scrubBytes))
	}
	if err != nil {
		return false, err
	}
	if now, _, still := p.View(); !still || now != view {
		sl.read = nil
		return false, errNotServed
	}
	sl.start = start
	p.NoteLogStart(start)
	if f != nil && f.gap { // refresh the lost ranges before the confirming read
		if err := s.cfg.AwaitLost(ctx); err != nil {
			return false, err
		}
	}
	switch {
	case f != nil && f.lateStart && sl.mayBeDeleted(f.offset):
		return false, errMayBeDeleted
	case f != nil:
		return true, s.countFinding(sl, f)
	}
	s.noteProgress(sl, to)
	return sl.read != nil && sl.read.Offset < to, nil
}

// mayBeDeleted reports whether the committed log may start above an offset. During Raft log replay, the broker is ahead of the
// state machine.
func (sl *scrubbedLog) mayBeDeleted(offset int64) bool {
	if sl.lateStart.At.IsZero() {
		sl.lateStart = sl.p.Now()
	}
	if !sl.p.ReadUpTo(sl.lateStart) {
		return true
	}
	now := sl.p.Committed()
	return now == nil || now.LogStart > offset
}

// reset starts over with a log whose view changed.
func (s *Scrubber) reset(sl *scrubbedLog, view View) {
	sl.view, sl.read, sl.suspicion, sl.excess, sl.complete, sl.begun = view, nil, nil, Moment{}, false, time.Time{}
	sl.stability, sl.lateStart = Stability{}, Moment{}
	s.mu.Lock()
	defer s.mu.Unlock()
	sl.proof = proof{}
}

// noteProgress records the log as verified if the read has reached offset to.
func (s *Scrubber) noteProgress(sl *scrubbedLog, to int64) {
	if sl.read == nil || sl.read.Offset < to {
		return
	}
	sl.suspicion, sl.timesFound, sl.lateStart = nil, 0, Moment{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !sl.complete {
		sl.proof.at = time.Now()
	}
	sl.proof.to, sl.proof.size, sl.proof.gap, sl.complete = sl.read.proved(), sl.read.size, sl.read.gap, true
}

// confirms notes a finding, and reports whether it was found often enough in a row.
func (sl *scrubbedLog) confirms(f *finding) bool {
	if f.same(sl.suspicion) {
		sl.timesFound++
	} else {
		sl.suspicion, sl.timesFound = f, 1
	}
	if sl.read != nil { // read again what no hash verified
		saved := sl.saved
		sl.read = &saved
	}
	return sl.timesFound >= f.confirmations
}

// countFinding quarantines the partition once a finding is confirmed.
func (s *Scrubber) countFinding(sl *scrubbedLog, f *finding) error {
	if !sl.confirms(f) {
		return nil
	}
	s.mu.Lock()
	sl.proof = proof{}
	s.mu.Unlock()
	s.report(sl.p, f)
	return errNotServed
}

// report quarantines a partition because of a finding.
func (s *Scrubber) report(p ScrubTarget, f *finding) {
	s.mu.Lock()
	s.stats.Findings++
	s.stats.LastFinding = fmt.Sprintf("%s/%d: %s", p.Topic(), p.TP().Partition, f.reason())
	s.stats.LastFindingAt = time.Now()
	s.mu.Unlock()
	p.Quarantine(f.reason())
}

// readOn continues the read, up to offset to.
func (s *Scrubber) readOn(ctx context.Context, sl *scrubbedLog, want *fsm.Partition, start, to, budget int64) (*finding, error) {
	p := sl.p
	if sl.read == nil || sl.read.Offset < start {
		sl.read, sl.complete = newReading(start, p.Unhashed(), want), sl.complete && sl.read != nil
		if !sl.complete {
			sl.begun = sl.read.began
		}
		sl.saved = *sl.read
	}
	for r := sl.read; r.Offset < to && budget > 0; {
		raw, logStart, err := s.cfg.Broker.Range(ctx, p.Topic(), p.TP().Partition, r.Offset, to, scrubBytes)
		var code *broker.CodeError
		switch {
		case errors.Is(err, broker.ErrNoBatch) && logStart > r.Offset:
			// Retention deleted the batches, and the next step begins at the new log start. But
			// a broker that keeps reporting the old one is at fault.
			f := r.missing("there is no batch: the broker's log starts at %d, though it says %d", logStart, start)
			f.confirmations = unreadable
			return f, nil
		case errors.Is(err, broker.ErrNoBatch), err == nil && len(raw) == 0 && !p.Gaps().Anywhere:
			return r.missing("there is no batch, though the broker's log starts at %d and ends above", logStart), nil
		case errors.Is(err, broker.ErrMalformed), errors.As(err, &code) && code.Code == kerr.CorruptMessage.Code:
			return newFinding(CauseCorrupt, r.Offset, "the batch there cannot be read: %v", err), nil
		case code != nil && !code.Retriable() && !errors.Is(err, broker.ErrNoTopic):
			f := newFinding(CauseCorrupt, r.Offset, "the broker cannot read the batch there: %v", err)
			f.confirmations = unreadable
			return f, nil
		case err != nil:
			return nil, err
		}
		if err := s.limiter.take(ctx, int64(len(raw))); err != nil {
			return nil, err
		}
		raw = p.AsCommitted(raw)
		budget -= int64(len(raw))
		r.size += int64(len(raw))
		s.countBytes(len(raw))
		if len(raw) == 0 {
			r.Offset = to // compaction removed everything
		}
		for gaps := p.Gaps(); len(raw) > 0; {
			b, rest, err := kafkawire.ParseBatch(raw)
			if err != nil {
				return newFinding(CauseCorrupt, r.Offset, "the bytes there are no batch: %v", err), nil
			}
			if partlog.LastOffset(b) < r.Offset && b.LastOffsetDelta() >= 0 && r.first {
				raw = rest // a whole batch below the log start
				continue
			}
			if f := r.checkBatch(p.TP(), b, want, to, gaps); f != nil {
				return f, nil
			}
			if !r.chained || r.anchor == r.Offset {
				sl.saved = *r
			}
			raw = rest
		}
	}
	return nil, nil
}

// checkExcess checks the broker's batches above the committed log.
func (s *Scrubber) checkExcess(ctx context.Context, sl *scrubbedLog, end int64) (*finding, error) {
	p := sl.p
	now := p.Committed()
	if now == nil || end <= now.NextOffset {
		sl.excess = Moment{}
		return nil, nil
	}
	raw, err := s.cfg.Broker.LastBatch(ctx, p.Topic(), p.TP().Partition, end)
	switch {
	case errors.Is(err, broker.ErrNoBatch): // offsets without a batch
	case err != nil:
		return nil, fmt.Errorf("read the broker's log above the committed log: %w", err)
	default:
		if b, _, err := kafkawire.ParseBatch(p.AsCommitted(raw)); err == nil {
			if diff := partlog.Foreign(p.TP().Topic, b); diff != "" {
				return newFinding(CauseForeign, b.BaseOffset(), "the batch there %s", diff), nil
			}
		}
	}
	if sl.excess.At.IsZero() {
		sl.excess = p.Now()
	}
	if !p.ReadUpTo(sl.excess) {
		return nil, nil
	}
	if now = p.Committed(); now == nil || end <= now.NextOffset {
		return nil, nil
	}
	return newFinding(CauseTooLong, now.NextOffset, "the broker's log ends at offset %d, but only %d offsets were ever committed: something else writes to it", end, now.NextOffset), nil
}

func (s *Scrubber) countBytes(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Bytes += uint64(n)
}

// Proved returns the offset up to which a partition's log was right, and when the newest read
// reached its end. Any goroutine may call it.
func (s *Scrubber) Proved(p ScrubTarget) (to int64, at time.Time) {
	got := s.proofOf(s.logOf(p))
	return got.to, got.at
}

func (s *Scrubber) proofOf(sl *scrubbedLog) proof {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sl.proof
}
