package repair

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/stamp"
	"lockstep/kafkawire"
)

// gap fills any missing offsets below to, where a batch with stamp next follows. Fillers carry
// the stamps that batches there would have, because the broker accepts no others.
func (s *peerCopy) gap(ctx context.Context, to int64, next stamp.Stamp) error {
	here, n := s.at.next, to-s.at.pos
	switch {
	case n <= 0:
		return nil
	case !here.Known:
		here = next.After(-n)
	case here.Epoch == next.Epoch:
		if here.After(n) != next {
			return badPeerLogf("at offset %d it has sequence %d, %d offsets behind sequence %d", to, next.Sequence, n, here.Sequence)
		}
	case here.Epoch > next.Epoch || int64(next.Sequence) > n:
		return badPeerLogf("at offset %d it has epoch %d sequence %d, %d offsets behind epoch %d sequence %d",
			to, next.Epoch, next.Sequence, n, here.Epoch, here.Sequence)
	default: // the next epoch began in the gap, with sequence 0
		if err := s.fillers(ctx, to-int64(next.Sequence), here); err != nil {
			return err
		}
		here = stamp.New(next.Epoch, 0)
	}
	return s.fillers(ctx, to, here)
}

// fillers holds filler batches up to an offset, and pushes them if they become too many.
func (s *peerCopy) fillers(ctx context.Context, to int64, here stamp.Stamp) error {
	for s.at.pos < to {
		count := int32(min(to-s.at.pos, kafkawire.MaxFillerCount))
		raw := kafkawire.AppendFiller(nil, count, fsm.ApplierProducerID(s.r.p.TP().Topic), here.Epoch, here.Sequence)
		b, _, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return fmt.Errorf("make a filler of %d records: %w", count, err)
		}
		s.at.anchored = false
		s.hold(b)
		here = s.at.next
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

// takeSurvivors takes the records that compaction left of a batch. Runs of records become
// batches of their own, with fillers between them. A batch that ends above the copy's end is
// taken up to there. If a broker set the records' timestamps, each record keeps its own:
// otherwise the others would change when the cleaner removes one.
func (s *peerCopy) takeSurvivors(ctx context.Context, b kafkawire.Batch) error {
	end := s.r.want.NextOffset
	if stamp.IsComplete(b) && b.BaseOffset() >= s.at.pos && stamp.LastOffset(b) < end && !b.TimesMoved() {
		if err := s.advanceTo(ctx, b.BaseOffset(), stamp.Of(b)); err != nil {
			return err
		}
		s.hold(b)
		return s.flushIfLarge()
	}
	if b.IsFiller() {
		return nil // a hole
	}
	run := survivors{s: s, b: b}
	err := kafkawire.VisitRecords(b, stamp.MaxRecordBytes, func(rec kafkawire.Record) bool {
		offset := b.BaseOffset() + int64(rec.OffsetDelta)
		if offset >= s.at.pos+int64(len(run.records)) && offset < end {
			run.err = run.add(ctx, offset, rec)
		}
		return run.err == nil
	})
	if err != nil {
		return badPeerLogf("the records at offset %d: %v", b.BaseOffset(), err)
	}
	if run.err == nil {
		run.err = run.close(ctx)
	}
	if run.err != nil {
		return run.err
	}
	return s.flushIfLarge()
}

// runBytes limits a run of records. Otherwise a batch that compressed well could become too large.
const runBytes = 1 << 20

// flushIfLarge pushes the held batches if they are many. Nothing will prove them.
func (s *peerCopy) flushIfLarge() error {
	if s.bytes > heldBytes {
		return s.flush()
	}
	return nil
}

// survivors collects records with consecutive offsets.
type survivors struct {
	s       *peerCopy
	b       kafkawire.Batch
	base    int64 // offset of the first record
	records []kafkawire.Record
	bytes   int
	err     error
}

func (v *survivors) add(ctx context.Context, offset int64, rec kafkawire.Record) error {
	if n := int64(len(v.records)); n > 0 && (offset != v.base+n || v.bytes > runBytes) {
		if err := v.close(ctx); err != nil {
			return err
		}
	}
	if len(v.records) == 0 {
		v.base = offset
	}
	v.records = append(v.records, rec)
	v.bytes += len(rec.Payload)
	return nil
}

// close makes a batch of the collected records.
func (v *survivors) close(ctx context.Context) error {
	if len(v.records) == 0 {
		return nil
	}
	here := stamp.Of(v.b).After(v.base - v.b.BaseOffset())
	if err := v.s.advanceTo(ctx, v.base, here); err != nil {
		return err
	}
	raw, err := kafkawire.AppendBatch(nil, v.b.Codec(), v.records, v.b.ProducerID(), here.Epoch, here.Sequence)
	if err != nil {
		return badPeerLogf("the records at offset %d: %v", v.base, err)
	}
	made, _, err := kafkawire.ParseBatch(raw)
	if err != nil {
		return fmt.Errorf("make a batch of %d records: %w", len(v.records), err)
	}
	v.s.hold(made)
	v.records, v.bytes = nil, 0
	return nil
}
