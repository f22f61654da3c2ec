package repair

import (
	"context"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// gap fills any missing offsets below a position with fillers: batches that take up offsets, and that no client sees.
func (pc *peerCopy) gap(ctx context.Context, to partlog.Position) error {
	if to.Offset > pc.at.Offset && !pc.at.Flat && pc.mayMissMarkers() {
		return errGap
	}
	if err := pc.checkGap(to.Offset); err != nil {
		return err
	}
	runs, err := pc.at.Gap(to)
	if err != nil {
		return badPeerLogf("%v", err)
	}
	for _, run := range runs {
		if err := pc.noteGap(); err != nil {
			return err
		}
		if err := pc.fillers(ctx, pc.skip(run)); err != nil {
			return err
		}
	}
	return nil
}

// checkGap returns a badPeerLog if neither the peer's log start nor an accepted data loss explains the gap below to.
func (pc *peerCopy) checkGap(to int64) error {
	if to <= pc.at.Offset || pc.at.Offset == 0 || pc.at.Flat || !pc.r.p.Compacted() {
		return nil
	}
	gaps := pc.r.p.Gaps()
	if at := gaps.Lost.Skip(max(pc.at.Offset, pc.start, pc.r.want.LogStart, gaps.AdoptedEnd)); at < to && !gaps.Anywhere {
		return badPeerLogf("there is no record at offset %d, and no loss of it was accepted", at)
	}
	return nil
}

// noteGap records that the copy skips offsets. They may have held tombstones, so the copy's keys must be compared before it is served.
func (pc *peerCopy) noteGap() error {
	if pc.at.Offset == 0 || !pc.r.p.Gaps().Anywhere {
		return nil
	}
	if err := pc.r.p.NoteGap(); err != nil {
		return &pushError{err}
	}
	return nil
}

// fillers buffers the fillers for a range of offsets, and flushes when the buffer is full.
func (pc *peerCopy) fillers(ctx context.Context, run partlog.Run) error {
	for here := run.From; here.Offset < run.To; here = pc.at.Position {
		count := int32(min(run.To-here.Offset, kafkawire.MaxFillerCount))
		it, err := here.NewFiller(pc.r.p.TP().Topic, count)
		if err != nil {
			return err
		}
		pc.at.anchored = false
		pc.buffer(it)
		// The broker reads every record, so the rate limit counts an offset as a byte.
		if err := pc.r.fetcher.limiter.take(ctx, int64(count)); err != nil {
			return err
		}
		if err := pc.flushIfLarge(); err != nil {
			return err
		}
	}
	return nil
}

// takeSurvivors buffers the records of a batch that survived compaction. Produce cannot skip offsets, so each run of consecutive
// records becomes a batch of its own, with fillers between the runs. A batch that extends beyond the end of the copy is cut off.
// If a broker set the timestamps, each record keeps its own timestamp. Otherwise the timestamps of the remaining records would
// change when the log cleaner removes one.
func (pc *peerCopy) takeSurvivors(ctx context.Context, it partlog.Item) error {
	b := it.Batch
	end := pc.r.want.NextOffset
	complete := partlog.IsComplete(b)
	if it.Kind == partlog.Filler || !complete && pc.takesCleaned(it) { // with a filler, the peer's log is a copy, too
		if err := pc.noteGap(); err != nil {
			return err
		}
	}
	if it.Kind == partlog.Filler && pc.r.files != nil {
		return nil
	}
	inRange := b.BaseOffset() >= pc.at.Offset && it.End() <= end
	if (complete || pc.takesCleaned(it)) && inRange && !b.TimesMoved() {
		if err := pc.advanceTo(ctx, it.At(it.Base)); err != nil {
			return err
		}
		pc.buffer(it)
		return pc.flushIfLarge()
	}
	if it.Kind == partlog.Filler {
		return nil // a gap
	}
	return pc.takeRecords(ctx, it)
}

// takeRecords builds new batches from those records of the item that the copy does not have yet.
func (pc *peerCopy) takeRecords(ctx context.Context, it partlog.Item) error {
	var failed error // from advanceTo; returned unwrapped
	err := it.Runs(pc.at.Offset, pc.r.want.NextOffset, pc.destination(), func(base int64, records []kafkawire.Record) error {
		here := it.At(base)
		here.Flat = pc.at.Flat
		if failed = pc.advanceTo(ctx, here); failed != nil {
			return failed
		}
		made, err := here.NewRun(pc.r.p.TP().Topic, it.Batch.Codec(), records)
		if err == nil {
			pc.buffer(made)
		}
		return err
	})
	switch {
	case failed != nil:
		return failed
	case err != nil:
		return badPeerLogf("the records at offset %d: %v", it.Base, err)
	}
	return pc.flushIfLarge()
}

// flushIfLarge pushes the buffered batches once they exceed maxBufferedBytes. It is for batches that no hash point will verify.
func (pc *peerCopy) flushIfLarge() error {
	if pc.bytes > maxBufferedBytes {
		return pc.flush()
	}
	return nil
}
