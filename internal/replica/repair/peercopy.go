package repair

import (
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// peerCopy copies from one peer. It buffers (holds) the batches until a hash point (an offset with the committed hash of the log
// below it) verifies them.
type peerCopy struct {
	r        *copyRun
	node     int32
	at       logPoint // after the last held batch
	nextAsk  int64    // offset of the next request, at or above at.Offset
	gapBelow bool     // the peer's log begins at nextAsk and has nothing below it
	start    int64    // of the peer's log
	lost     fsm.LostRanges

	buffered []bufferedBatch
	bytes    int64
	open     openWriters
}

type bufferedBatch struct {
	partlog.Item
	after logPoint
}

// run takes batches from the peer until the copy is complete.
func (s *peerCopy) run(ctx context.Context, slot *slot) error {
	end := s.r.want.NextOffset
	peer := readAhead{r: s.r, node: s.node, size: copyBytes}
	defer peer.close()
	for s.at.Offset < end && s.nextAsk < end {
		if err := slot.check(); err != nil {
			return err
		}

		response, err := peer.read(ctx, s.nextAsk)
		if err != nil {
			return err
		}
		s.beginFlat(&response)
		s.start, s.lost = max(s.start, response.start), s.r.p.Gaps().Lost
		if response.status == copyBelowStart {
			if s.r.anotherStartsBelow(ctx, s.node, min(response.start, end)) {
				return errStartsLater
			}
			if s.r.files != nil && s.at.Offset > 0 {
				return &pushError{errOvertaken}
			}
			s.r.c.noteLogStart(s.r.p.TP(), min(response.start, end))
			s.nextAsk, s.gapBelow = min(response.start, end), true
			continue
		}
		if len(response.batches) == 0 {
			if err := s.handleEndOfPeerLog(ctx, &response); err != nil {
				return err
			}
			continue
		}
		filled, err := s.fillFirst(ctx, response.batches)
		if err == nil && !filled {
			err = s.takeAll(ctx, &response)
		}
		if err != nil {
			return err
		}
	}

	peer.close() // the last fillers may take minutes
	return s.finish(ctx)
}

// handleEndOfPeerLog handles a response that says that the peer has no more batches.
func (s *peerCopy) handleEndOfPeerLog(ctx context.Context, response *copyResponse) error {
	if response.end < s.r.want.NextOffset {
		return fmt.Errorf("its log ends at offset %d", response.end)
	}
	if !s.r.p.Compacted() && !s.gapBelow {
		return badPeerLogf("there is nothing at offset %d", s.nextAsk)
	}
	if l, accepted := s.r.c.loss(s.r.p.TP()); accepted && l.Node == s.node {
		if err := s.r.recordLostRange(ctx, l, s.nextAsk); err != nil {
			return err
		}
	}
	s.nextAsk = s.r.want.NextOffset
	return nil
}

// takeAll validates and buffers the batches of one response.
func (s *peerCopy) takeAll(ctx context.Context, response *copyResponse) error {
	for raw := response.batches; len(raw) > 0; {
		b, rest, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return badPeerLogf("the bytes at offset %d are no batch: %v", s.nextAsk, err)
		}
		it, err := readItem(s.r.p.TP().Topic, b)
		if err != nil {
			return err
		}
		if b.BaseOffset() >= s.r.want.NextOffset {
			s.nextAsk = s.r.want.NextOffset
			return nil
		}
		behind := it.End()
		if behind <= s.nextAsk {
			return badPeerLogf("the batch at offset %d comes when offset %d was asked for", b.BaseOffset(), s.nextAsk)
		}
		if err := s.takeItem(ctx, it, response.txnStatuses.Of(b)); err != nil {
			return err
		}
		s.nextAsk, s.gapBelow = behind, false
		raw = rest
	}
	return nil
}

// take validates and buffers one batch of a log without gaps.
func (s *peerCopy) take(ctx context.Context, it partlog.Item) error {
	b := it.Batch
	switch base := it.Base; {
	case !partlog.IsComplete(b) || it.End() > s.r.want.NextOffset:
		return badPeerLogf("the batch at offset %d+%d has missing records, or passes the end at offset %d", base, b.LastOffsetDelta(), s.r.want.NextOffset)
	case base < s.at.Offset && s.r.last == nil && s.at.Offset == s.r.shown.From:
		return s.takeRest(ctx, it)
	case base < s.at.Offset:
		return badPeerLogf("the batch at offset %d should be at offset %d", base, s.at.Offset)
	}
	if err := s.advanceTo(ctx, it.At(it.Base)); err != nil {
		return err
	}
	if i := slices.IndexFunc(s.r.want.HashPoints, func(cp partlog.HashPoint) bool { return cp.Offset == it.Base }); i >= 0 && !s.at.anchored {
		if err := s.compareHash(ctx, s.r.want.HashPoints[i]); err != nil { // the hash begins here
			return err
		}
	}
	s.hold(it)
	for _, cp := range s.r.want.HashPoints {
		switch {
		case cp.Offset == s.at.Offset:
			return s.compareHash(ctx, cp)
		case cp.Offset > b.BaseOffset() && cp.Offset < s.at.Offset:
			return badPeerLogf("the batch at offset %d+%d passes over offset %d, where one ends", b.BaseOffset(), b.LastOffsetDelta(), cp.Offset)
		}
	}
	if s.bytes > maxBufferedBytes && s.at.Offset < s.r.want.NextOffset {
		s.r.proved = false
		return s.flush()
	}
	return nil
}

// takeRest continues an empty local log that starts inside the peer's batch.
func (s *peerCopy) takeRest(ctx context.Context, it partlog.Item) error {
	rest, err := it.From(s.r.p.TP().Topic, s.at.Offset)
	if err != nil {
		return badPeerLogf("the records at offset %d: %v", it.Base, err)
	}
	s.at.anchored = false
	return s.take(ctx, rest)
}

// advanceTo prepares for an item that begins at a position. It fills the gap before it, and
// checks that the item may come next.
func (s *peerCopy) advanceTo(ctx context.Context, to partlog.Position) error {
	if err := s.gap(ctx, to); err != nil {
		return err
	}
	if err := s.at.Admits(to.Next); err != nil {
		return badPeerLogf("the batch at offset %d %v", s.at.Offset, err)
	}
	return nil
}

// hold buffers a complete item, which begins at s.at.
func (s *peerCopy) hold(it partlog.Item) {
	s.at.Position = s.at.Advance(it)
	s.buffered = append(s.buffered, bufferedBatch{it, s.at})
	s.bytes += int64(it.Length)
	s.open.note(it)
}

// compareHash checks the running hash against a hash point, or starts hashing there, and flushes the buffer.
func (s *peerCopy) compareHash(ctx context.Context, cp partlog.HashPoint) error {
	if s.at.anchored && s.at.Hash != cp.Hash {
		return s.r.findFault(ctx, s.node, cp)
	}
	s.at.Hash, s.at.anchored = cp.Hash, true
	if err := s.flush(); err != nil {
		return err
	}
	s.r.at = s.at
	s.r.hashPoint, s.r.proved = cp, true
	return nil
}

func (s *peerCopy) flush() error {
	for i := range s.buffered {
		h := &s.buffered[i]
		if err := s.r.push(h.Base, h.Batch); err != nil {
			return &pushError{err}
		}
		s.r.at = h.after
		s.r.showAt(h.after.Offset, s.r.cost(h.Length, int64(h.Count)))
	}
	clear(s.buffered)
	s.buffered, s.bytes = s.buffered[:0], 0
	return nil
}

// finish compares the end of the copy with the committed log, and pushes the rest.
func (s *peerCopy) finish(ctx context.Context) error {
	w := s.r.want
	if err := s.gap(ctx, w.End()); err != nil {
		return err
	}
	if err := s.open.check(w); err != nil {
		return err
	}
	if s.r.p.Compacted() {
		return s.flush()
	}
	if s.at.anchored && s.at.Hash != w.Hash {
		return s.r.findFault(ctx, s.node, w.End().Point())
	}
	if n := len(s.buffered); n > 0 && w.LastBatch.Count > 0 && s.buffered[n-1].Kind.Committed() {
		if got := s.buffered[n-1].Header; got != w.LastBatch && (s.at.anchored || !got.IsRestOf(w.LastBatch)) {
			return badPeerLogf("its last batch, at offset %d+%d, is not the one committed at %d+%d", got.Base, got.Count, w.LastBatch.Base, w.LastBatch.Count)
		}
	}
	return s.flush()
}
