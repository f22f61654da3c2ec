package repair

import (
	"context"

	"lockstep/fsm/partlog"
	"lockstep/internal/sys/mutant"
	"lockstep/kafkawire"
)

// gap fills any missing offsets below a position with fillers: batches that take up offsets, and that no client sees.
func (s *peerCopy) gap(ctx context.Context, to partlog.Position) error {
	if to.Offset > s.at.Offset && !s.at.Flat && s.mayMissMarkers() {
		return errGap
	}
	if err := s.checkGap(to.Offset); err != nil {
		return err
	}
	runs, err := s.at.Gap(to)
	if err != nil {
		return badPeerLogf("%v", err)
	}
	for _, run := range runs {
		if err := s.noteGap(); err != nil {
			return err
		}
		if err := s.fillers(ctx, s.skip(run)); err != nil {
			return err
		}
	}
	return nil
}

// checkGap returns a badPeerLog if neither the peer's log start nor an accepted data loss explains the gap below to.
func (s *peerCopy) checkGap(to int64) error {
	if to <= s.at.Offset || s.at.Offset == 0 || s.at.Flat || !s.r.p.Compacted() {
		return nil
	}
	gaps := s.r.p.Gaps()
	if at := gaps.Lost.Skip(max(s.at.Offset, s.start, s.r.want.LogStart, gaps.AdoptedEnd)); at < to && !gaps.Anywhere {
		return badPeerLogf("there is no record at offset %d, and no loss of it was accepted", at)
	}
	return nil
}

// noteGap records that the copy skips offsets, which may have held tombstones, so its keys must be compared later.
func (s *peerCopy) noteGap() error {
	if s.at.Offset == 0 || !s.r.p.Gaps().Anywhere || mutant.On(mutant.ContinueCopy) {
		return nil
	}
	if err := s.r.p.NoteGap(); err != nil {
		return &pushError{err}
	}
	return nil
}

// fillers buffers the fillers for a range of offsets, and flushes when the buffer is full.
func (s *peerCopy) fillers(ctx context.Context, run partlog.Run) error {
	for here := run.From; here.Offset < run.To; here = s.at.Position {
		count := int32(min(run.To-here.Offset, kafkawire.MaxFillerCount))
		it, err := here.NewFiller(s.r.p.TP().Topic, count)
		if err != nil {
			return err
		}
		s.at.anchored = false
		s.hold(it)
		// The broker reads every record, so the rate limit counts an offset as a byte.
		if err := s.r.c.limiter.take(ctx, int64(count)); err != nil {
			return err
		}
		if err := s.flushIfLarge(); err != nil {
			return err
		}
	}
	return nil
}

// takeSurvivors buffers the records that compaction left of a batch. Runs of records become batches of their own, with fillers
// between them. A batch that ends above the copy's end is cut off there. If a broker set the records' timestamps, each record
// keeps its own: otherwise the other records' timestamps would change when the cleaner removes one.
func (s *peerCopy) takeSurvivors(ctx context.Context, it partlog.Item) error {
	b, end := it.Batch, s.r.want.NextOffset
	complete := partlog.IsComplete(b)
	if it.Kind == partlog.Filler || !complete && s.takesCleaned(it) { // with a filler, the peer's log is a copy, too
		if err := s.noteGap(); err != nil {
			return err
		}
	}
	if it.Kind == partlog.Filler && s.r.files != nil {
		return nil
	}
	if (complete || s.takesCleaned(it)) && b.BaseOffset() >= s.at.Offset && it.End() <= end && !b.TimesMoved() {
		if err := s.advanceTo(ctx, it.At(it.Base)); err != nil {
			return err
		}
		s.hold(it)
		return s.flushIfLarge()
	}
	if it.Kind == partlog.Filler {
		return nil // a gap
	}
	return s.takeRecords(ctx, it)
}

// takeRecords re-batches those records of it that the copy lacks.
func (s *peerCopy) takeRecords(ctx context.Context, it partlog.Item) error {
	var failed error // from advanceTo; returned unwrapped
	err := it.Runs(s.at.Offset, s.r.want.NextOffset, s.r.p.UsesLogAppendTime(), func(base int64, records []kafkawire.Record) error {
		here := it.At(base)
		here.Flat = s.at.Flat
		if failed = s.advanceTo(ctx, here); failed != nil {
			return failed
		}
		made, err := here.NewRecords(s.r.p.TP().Topic, it.Batch.Codec(), records)
		if err == nil {
			s.hold(made)
		}
		return err
	})
	switch {
	case failed != nil:
		return failed
	case err != nil:
		return badPeerLogf("the records at offset %d: %v", it.Base, err)
	}
	return s.flushIfLarge()
}

// flushIfLarge pushes the buffered batches if they are many. No hash will verify them.
func (s *peerCopy) flushIfLarge() error {
	if s.bytes > maxBufferedBytes {
		return s.flush()
	}
	return nil
}
