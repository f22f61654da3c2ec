package repair

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/stamp"
	"lockstep/kafkawire"
)

// peerCopy copies from one peer. It holds the batches until a hash point proves them.
type peerCopy struct {
	r       *copyRun
	node    int32
	at      logPoint // after the last held batch
	nextAsk int64    // offset of the next request, at or above at.pos
	hole    bool     // the peer's log begins at nextAsk and has nothing below it

	held  []heldBatch
	bytes int64
}

type heldBatch struct {
	base  int64
	raw   kafkawire.Batch
	after logPoint
}

// run takes batches from the peer until the copy is complete.
func (s *peerCopy) run(ctx context.Context) error {
	end := s.r.want.NextOffset
	for s.at.pos < end && s.nextAsk < end {
		answer, err := s.r.ask(ctx, s.node, s.nextAsk, copyBytes)
		if err != nil {
			return err
		}
		if answer.status == copyBelowStart {
			s.r.c.noteLogStart(s.r.p.TP(), min(answer.start, end))
			s.nextAsk, s.hole = min(answer.start, end), true
			continue
		}
		if len(answer.batches) == 0 {
			if answer.end < end {
				return fmt.Errorf("its log ends at offset %d", answer.end)
			}
			if !s.r.p.Compacted() && !s.hole {
				return badPeerLogf("there is nothing at offset %d", s.nextAsk)
			}
			s.nextAsk = end
			continue
		}
		if err := s.takeAll(ctx, answer.batches); err != nil {
			return err
		}
	}
	return s.finish(ctx)
}

// takeAll takes the batches of one answer.
func (s *peerCopy) takeAll(ctx context.Context, raw []byte) error {
	for len(raw) > 0 {
		b, rest, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return badPeerLogf("the bytes at offset %d are no batch: %v", s.nextAsk, err)
		}
		if err := checkBatch(s.r.p.TP().Topic, b); err != nil {
			return err
		}
		if b.BaseOffset() >= s.r.want.NextOffset {
			s.nextAsk = s.r.want.NextOffset
			return nil
		}
		behind := stamp.LastOffset(b) + 1
		if behind <= s.nextAsk {
			return badPeerLogf("the batch at offset %d comes when offset %d was asked for", b.BaseOffset(), s.nextAsk)
		}
		if s.r.p.Compacted() {
			err = s.takeSurvivors(ctx, b)
		} else {
			err = s.take(ctx, b)
		}
		if err != nil {
			return err
		}
		s.nextAsk = behind
		raw = rest
	}
	return nil
}

// take takes one batch of a log without holes.
func (s *peerCopy) take(ctx context.Context, b kafkawire.Batch) error {
	switch base := b.BaseOffset(); {
	case !stamp.IsComplete(b) || stamp.LastOffset(b) >= s.r.want.NextOffset:
		return badPeerLogf("the batch at offset %d+%d has missing records, or passes the end at offset %d", base, b.LastOffsetDelta(), s.r.want.NextOffset)
	case base < s.at.pos || base > s.at.pos && !s.hole:
		return badPeerLogf("the batch at offset %d should be at offset %d", base, s.at.pos)
	}
	s.hole = false
	if err := s.advanceTo(ctx, b.BaseOffset(), stamp.Of(b)); err != nil {
		return err
	}
	s.hold(b)
	for _, cp := range s.r.want.HashPoints {
		switch {
		case cp.Offset == s.at.pos:
			return s.compareHash(ctx, cp)
		case cp.Offset > b.BaseOffset() && cp.Offset < s.at.pos:
			return badPeerLogf("the batch at offset %d+%d passes over offset %d, where one ends", b.BaseOffset(), b.LastOffsetDelta(), cp.Offset)
		}
	}
	if s.bytes > heldBytes && s.at.pos < s.r.want.NextOffset {
		s.r.proved = false
		return s.flush()
	}
	return nil
}

// advanceTo prepares for a batch with stamp p at offset base. It fills the gap before it, and
// checks that the batch continues the sequence or begins a later epoch.
func (s *peerCopy) advanceTo(ctx context.Context, base int64, p stamp.Stamp) error {
	if err := s.gap(ctx, base, p); err != nil {
		return err
	}
	was := s.at.next
	switch {
	case !was.Known, p == was, p.Epoch > was.Epoch && p.Sequence == 0:
		return nil
	}
	return badPeerLogf("at offset %d it has epoch %d sequence %d behind epoch %d sequence %d", s.at.pos, p.Epoch, p.Sequence, was.Epoch, was.Sequence)
}

// hold appends a complete batch to the held ones.
func (s *peerCopy) hold(b kafkawire.Batch) {
	s.at.next = stamp.Of(b).After(int64(b.Count()))
	if s.at.anchored {
		s.at.hash = fsm.ChainHash(s.at.hash, s.at.pos, len(b), b.CRC())
	}
	base := s.at.pos
	s.at.pos += int64(b.Count())
	s.held = append(s.held, heldBatch{base, b, s.at})
	s.bytes += int64(len(b))
}

// compareHash compares the hash with a hash point, or begins it there.
func (s *peerCopy) compareHash(ctx context.Context, cp fsm.HashPoint) error {
	if s.at.anchored && s.at.hash != cp.Hash {
		return s.r.findFault(ctx, s.node, cp)
	}
	s.at.hash, s.at.anchored = cp.Hash, true
	if err := s.flush(); err != nil {
		return err
	}
	s.r.at = s.at
	s.r.hashPoint, s.r.proved = cp, true
	return nil
}

// flush pushes the held batches.
func (s *peerCopy) flush() error {
	for i := range s.held {
		h := &s.held[i]
		if err := s.r.push(h.base, h.raw); err != nil {
			return &pushError{err}
		}
		s.r.at = h.after
		s.r.showAt(h.after.pos)
	}
	clear(s.held)
	s.held, s.bytes = s.held[:0], 0
	return nil
}

// finish compares the end of the copy with the committed log, and pushes the rest.
func (s *peerCopy) finish(ctx context.Context) error {
	w := s.r.want
	if err := s.gap(ctx, w.NextOffset, stamp.New(w.Epoch, w.Sequence)); err != nil {
		return err
	}
	if s.r.p.Compacted() {
		return s.flush()
	}
	if s.at.anchored && s.at.hash != w.Hash {
		return s.r.findFault(ctx, s.node, fsm.HashPoint{Offset: w.NextOffset, Hash: w.Hash})
	}
	if n := len(s.held); n > 0 && w.LastBatch.Count > 0 && !s.held[n-1].raw.IsFiller() {
		base, b := s.held[n-1].base, s.held[n-1].raw
		if got := (fsm.StoredBatch{Base: base, Count: b.Count(), CRC: b.CRC(), Sequence: b.BaseSequence(), Epoch: b.ProducerEpoch()}); got != w.LastBatch {
			return badPeerLogf("its last batch, at offset %d+%d, is not the one committed at %d+%d", base, b.Count(), w.LastBatch.Base, w.LastBatch.Count)
		}
	}
	return s.flush()
}
