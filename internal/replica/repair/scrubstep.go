package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// errNotServed means that this node does not serve the partition, so nothing can be compared.
var errNotServed = errors.New("the partition is not served at the moment")

// errMayBeDeleted means that the log's first records are missing, and this node does not know yet whether their deletion was committed.
var errMayBeDeleted = errors.New("the node does not know yet whether the first records were deleted")

// step is one step of the scrub (see scrub.go). It checks a log's start and end offsets, and reads about budget bytes of it. It
// reports whether more can be read immediately. An error says nothing about the log's correctness. The caller charges the bytes
// that were read to a rate limit.
func (s *Scrubber) step(ctx context.Context, sl *scrubbedLog, budget int64) (more bool, err error) {
	p := sl.p
	view, _, ok := p.View()
	want := p.Committed()
	if !ok || want == nil {
		sl.pass = pass{}
		return false, errNotServed
	}
	if view != sl.view {
		s.reset(sl, view)
	}
	_, acked, ok := p.View()
	if !ok { // acked is unknown
		return false, errNotServed
	}
	to := min(want.NextOffset, acked)
	start, end, err := s.cfg.Broker.LogEnd(ctx, p.Topic(), p.TP().Partition)
	if err != nil {
		return false, err
	}
	if end < to {
		if now, _, still := p.View(); still && now == view {
			s.log.Warn("the broker's log ends before what it acknowledged: the partition reconnects",
				"topic", p.Topic(), "partition", p.TP().Partition, "log-end-offset", end, "acknowledged", to)
			p.Reconnect(fmt.Sprintf("the broker's log ends at offset %d, but it acknowledged up to %d", end, to))
		}
		return false, errNotServed
	}
	f, err := s.checkExcess(ctx, sl, end)
	if err != nil {
		return false, err
	}
	if f == nil {
		f, err = s.checkStable(ctx, sl, max(start, want.LogStart))
		if err != nil {
			return false, err
		}
	}
	if f == nil && budget > 0 {
		// A broker may have deleted records, and report its old log start after a restart.
		f, err = s.readToGoal(ctx, sl, want, max(start, min(want.LogStart, to)), to, max(budget, scrubBytes))
		if err != nil {
			return false, err
		}
	}
	if now, _, still := p.View(); !still || now != view {
		sl.pass = pass{}
		return false, errNotServed
	}
	sl.start = start
	p.NoteLogStart(start)
	if f != nil {
		return true, s.judge(ctx, sl, f, want)
	}

	s.noteProgress(sl)
	sl.grown = sl.read != nil && sl.read.Offset < to
	return sl.grown && sl.goal != nil, nil
}

// judge counts a finding, unless a committed deletion or loss that this node has not applied yet may explain it.
func (s *Scrubber) judge(ctx context.Context, sl *scrubbedLog, f *finding, want *fsm.Partition) error {
	if f.gap { // refresh the lost ranges before the confirming read
		if err := s.cfg.AwaitLost(ctx); err != nil {
			return err
		}
	}
	if f.lateStart && sl.mayBeDeleted(f.offset) {
		return errMayBeDeleted
	}

	sl.aimAt(want) // the confirming read relies on nothing older than this step
	return s.countFinding(sl, f)
}

// aimAt makes the pass end at the committed log end offset.
func (ps *pass) aimAt(want *fsm.Partition) {
	ps.goal = &partlog.HashPoint{Offset: want.NextOffset, Hash: want.Hash}
}

// readToGoal begins or continues a pass. The broker has the batches from start up to offset to.
func (s *Scrubber) readToGoal(ctx context.Context, sl *scrubbedLog, want *fsm.Partition, start, to, budget int64) (*finding, error) {
	if sl.read == nil {
		from := s.bookmarkOf(sl).resumeAt(want, start, to)
		sl.pass = pass{view: sl.view, begun: time.Now(), resumed: from > start}
		start = from
	}
	if sl.goal == nil || sl.goal.Offset > want.NextOffset {
		sl.aimAt(want)
	}

	return s.readOn(ctx, sl, withHashPoint(want, *sl.goal), start, min(to, sl.goal.Offset), budget)
}

// withHashPoint adds an earlier log end to the hash points, so that a read which ends there has compared all of its bytes.
func withHashPoint(want *fsm.Partition, point partlog.HashPoint) *fsm.Partition {
	i, found := slices.BinarySearchFunc(want.HashPoints, point, func(a, b partlog.HashPoint) int { return cmp.Compare(a.Offset, b.Offset) })
	if found || point.Offset == want.NextOffset {
		return want
	}

	with := *want
	with.HashPoints = slices.Insert(slices.Clone(want.HashPoints), i, point)
	return &with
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
	sl.pass = pass{view: view}
	sl.suspicion = nil
	sl.excess = Moment{}
	sl.stability = Stability{}
	sl.lateStart = Moment{}
	s.mu.Lock()
	defer s.mu.Unlock()
	sl.proof = proof{}
}

// noteProgress moves the bookmark, and records the log as verified if the read has reached its goal.
func (s *Scrubber) noteProgress(sl *scrubbedLog) {
	if sl.read == nil || sl.goal == nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if sl.read.Offset < sl.goal.Offset {
		if !sl.complete {
			sl.mark.Offset = sl.saved.Offset
		}
		return
	}

	sl.goal = nil
	sl.suspicion = nil
	sl.timesFound = 0
	sl.lateStart = Moment{}
	if !sl.complete {
		sl.mark = bookmark{Passed: time.Now()}
	}
	if sl.resumed {
		sl.pass = pass{view: sl.view}
		return
	}

	if !sl.complete {
		sl.proof.at = time.Now()
	}
	sl.proof.to = sl.read.proved()
	sl.proof.gap = sl.read.gap
	sl.complete = true
}

// confirms notes a finding, and reports whether it was found often enough in a row.
func (sl *scrubbedLog) confirms(f *finding) bool {
	if f.same(sl.suspicion) {
		sl.timesFound++
	} else {
		sl.suspicion = f
		sl.timesFound = 1
	}
	if sl.read != nil { // read again what no hash verified
		saved := sl.saved
		sl.read = &saved
	}
	return sl.timesFound >= f.confirmations
}

// countFinding quarantines the partition once a finding is confirmed.
func (s *Scrubber) countFinding(sl *scrubbedLog, f *finding) error {
	if !f.same(sl.suspicion) {
		s.mu.Lock()
		sl.proof.suspectedAt = time.Now()
		s.mu.Unlock()
	}

	if !sl.confirms(f) {
		return nil
	}
	s.mu.Lock()
	sl.proof = proof{suspectedAt: sl.proof.suspectedAt}
	s.mu.Unlock()
	s.report(sl.p, f.reason())
	return errNotServed
}

// report quarantines a partition because of a finding.
func (s *Scrubber) report(p ScrubTarget, reason string) {
	s.mu.Lock()
	s.stats.Findings++
	s.stats.LastFinding = fmt.Sprintf("%s/%d: %s", p.Topic(), p.TP().Partition, reason)
	s.stats.LastFindingAt = time.Now()
	s.mu.Unlock()
	p.Quarantine(reason)
}

// readOn continues the read, up to offset to.
func (s *Scrubber) readOn(ctx context.Context, sl *scrubbedLog, want *fsm.Partition, start, to, budget int64) (*finding, error) {
	p := sl.p
	if sl.read == nil || sl.read.Offset < start {
		sl.read = newReading(start, p.Unhashed(), want)
		sl.saved = *sl.read
	}
	for r := sl.read; r.Offset < to && budget > 0; {
		raw, logStart, err := s.cfg.Broker.Range(ctx, p.Topic(), p.TP().Partition, r.Offset, to, scrubBytes)
		var code *broker.CodeError
		switch {
		case errors.Is(err, broker.ErrNoBatch) && logStart > r.Offset:
			// Retention deleted the batches, and the next step begins at the new log start offset. A broker that keeps reporting
			// the old offset has a damaged log.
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
		sl.uncharged += int64(len(raw))
		raw = p.AsCommitted(raw)
		budget -= int64(len(raw))
		r.size += int64(len(raw))
		s.countBytes(len(raw))
		if len(raw) == 0 { // compaction removed everything
			r.Offset = to
			r.chained = false
		}
		gaps := p.Gaps()
		for b, err := range kafkawire.Batches(raw) {
			if err != nil {
				return newFinding(CauseCorrupt, r.Offset, "the bytes there are not a valid batch: %v", err), nil
			}
			if partlog.LastOffset(b) < r.Offset && b.LastOffsetDelta() >= 0 && r.first {
				continue // a whole batch below the log start
			}
			if f := r.checkBatch(p.TP(), b, want, to, gaps); f != nil {
				return f, nil
			}
			if !r.chained || r.anchor == r.Offset {
				sl.saved = *r
			}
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

// Proved returns the offset up to which a partition's log is verified, and when the newest pass reached its end. Any goroutine may
// call it.
func (s *Scrubber) Proved(p ScrubTarget) (to int64, at time.Time) {
	got := s.proofOf(s.logOf(p))
	return got.to, got.at
}

func (s *Scrubber) proofOf(sl *scrubbedLog) proof {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sl.proof
}
