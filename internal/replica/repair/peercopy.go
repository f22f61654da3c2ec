package repair

import (
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// peerCopy copies from one peer. It buffers the batches until a hash point verifies them.
type peerCopy struct {
	r        *copyRun
	node     int32
	at       logPoint // after the last buffered batch
	nextAsk  int64    // offset of the next request, at or above at.Offset
	gapBelow bool     // the peer's log begins at nextAsk and has nothing below it
	start    int64    // of the peer's log
	lost     fsm.LostRanges

	buffered []bufferedBatch
	bytes    int64
	open     openWriters
}

// bufferedBatchBytes is the memory overhead of a bufferedBatch in a growing slice. It can exceed the size of a small batch.
const bufferedBatchBytes = 160

type bufferedBatch struct {
	partlog.Item
	after logPoint
}

// run takes batches from the peer until the copy is complete.
func (pc *peerCopy) run(ctx context.Context, slot *slot) error {
	end := pc.r.want.NextOffset
	peer := readAhead{r: pc.r, node: pc.node, size: copyBytes}
	defer peer.close()
	for pc.at.Offset < end && pc.nextAsk < end {
		if err := slot.check(); err != nil {
			return err
		}

		response, err := peer.read(ctx, pc.nextAsk)
		if err != nil {
			return err
		}
		pc.beginFlat(&response)
		pc.start = max(pc.start, response.start)
		pc.lost = pc.r.p.Gaps().Lost
		if response.status == copyBelowStart {
			if pc.r.anotherStartsBelow(ctx, pc.node, min(response.start, end)) {
				return errStartsLater
			}
			if pc.r.files != nil && pc.at.Offset > 0 {
				return &pushError{errOvertaken}
			}
			pc.r.fetcher.noteLogStart(pc.r.p.TP(), min(response.start, end))
			pc.nextAsk = min(response.start, end)
			pc.gapBelow = true
			continue
		}
		if len(response.batches) == 0 {
			if err := pc.handleEndOfPeerLog(ctx, &response); err != nil {
				return err
			}
			continue
		}
		filled, err := pc.fillFirst(ctx, response.batches)
		if err == nil && !filled {
			err = pc.takeAll(ctx, &response)
		}
		if err != nil {
			return err
		}
	}

	peer.close() // the last fillers may take minutes
	return pc.finish(ctx)
}

// handleEndOfPeerLog handles a response that says that the peer has no more batches.
func (pc *peerCopy) handleEndOfPeerLog(ctx context.Context, response *copyResponse) error {
	if response.end < pc.r.want.NextOffset {
		return fmt.Errorf("its log ends at offset %d", response.end)
	}
	if !pc.r.p.Compacted() && !pc.gapBelow {
		return badPeerLogf("there is nothing at offset %d", pc.nextAsk)
	}
	if l, accepted := pc.r.fetcher.loss(pc.r.p.TP()); accepted && l.Node == pc.node {
		if err := pc.r.recordLostRange(ctx, l, pc.nextAsk); err != nil {
			return err
		}
	}
	pc.nextAsk = pc.r.want.NextOffset
	return nil
}

// takeAll validates and buffers the batches of one response.
func (pc *peerCopy) takeAll(ctx context.Context, response *copyResponse) error {
	for b, err := range kafkawire.Batches(response.batches) {
		if err != nil {
			return badPeerLogf("the bytes at offset %d are not a valid batch: %v", pc.nextAsk, err)
		}
		it, err := readItem(pc.r.p.TP().Topic, b)
		if err != nil {
			return err
		}
		if b.BaseOffset() >= pc.r.want.NextOffset {
			pc.nextAsk = pc.r.want.NextOffset
			return nil
		}
		behind := it.End()
		if behind <= pc.nextAsk {
			return badPeerLogf("the batch at offset %d was returned for a request from offset %d", b.BaseOffset(), pc.nextAsk)
		}
		if err := pc.takeItem(ctx, it, response.txnStatuses.Of(b)); err != nil {
			return err
		}
		pc.nextAsk = behind
		pc.gapBelow = false
	}
	return nil
}

// take validates and buffers one batch of a log without gaps.
func (pc *peerCopy) take(ctx context.Context, it partlog.Item) error {
	b := it.Batch
	switch base := it.Base; {
	case !partlog.IsComplete(b) || it.End() > pc.r.want.NextOffset:
		return badPeerLogf("the batch at offset %d+%d has missing records, or passes the end at offset %d", base, b.LastOffsetDelta(), pc.r.want.NextOffset)
	case base < pc.at.Offset && pc.r.last == nil && pc.at.Offset == pc.r.shown.From:
		return pc.takeRest(ctx, it)
	case base < pc.at.Offset:
		return badPeerLogf("the batch at offset %d should be at offset %d", base, pc.at.Offset)
	}
	if err := pc.advanceTo(ctx, it.At(it.Base)); err != nil {
		return err
	}
	if i := slices.IndexFunc(pc.r.want.HashPoints, func(cp partlog.HashPoint) bool { return cp.Offset == it.Base }); i >= 0 && !pc.at.anchored {
		if err := pc.compareHash(ctx, pc.r.want.HashPoints[i]); err != nil { // the hash begins here
			return err
		}
	}
	pc.buffer(it)
	for _, cp := range pc.r.want.HashPoints {
		switch {
		case cp.Offset == pc.at.Offset:
			return pc.compareHash(ctx, cp)
		case cp.Offset > b.BaseOffset() && cp.Offset < pc.at.Offset:
			return badPeerLogf("the batch at offset %d+%d spans offset %d, where a committed batch ends", b.BaseOffset(), b.LastOffsetDelta(), cp.Offset)
		}
	}
	if pc.bytes > maxBufferedBytes && pc.at.Offset < pc.r.want.NextOffset {
		pc.r.proved = false
		return pc.flush()
	}
	return nil
}

// takeRest continues an empty local log that starts inside the peer's batch.
func (pc *peerCopy) takeRest(ctx context.Context, it partlog.Item) error {
	rest, err := it.From(pc.r.p.TP().Topic, pc.at.Offset)
	if err != nil {
		return badPeerLogf("the records at offset %d: %v", it.Base, err)
	}
	pc.at.anchored = false
	return pc.take(ctx, rest)
}

// advanceTo prepares for an item that begins at a position. It fills the gap before it, and
// checks that the item may come next.
func (pc *peerCopy) advanceTo(ctx context.Context, to partlog.Position) error {
	if err := pc.gap(ctx, to); err != nil {
		return err
	}
	if err := pc.at.Admits(to.Next); err != nil {
		return badPeerLogf("the batch at offset %d %v", pc.at.Offset, err)
	}
	return nil
}

// buffer holds a complete item, which begins at pc.at.
func (pc *peerCopy) buffer(it partlog.Item) {
	pc.at.Position = pc.at.Advance(it)
	pc.buffered = append(pc.buffered, bufferedBatch{it, pc.at})
	pc.bytes += int64(it.Length) + bufferedBatchBytes
	pc.open.note(it)
}

// compareHash checks the running hash against a hash point, or starts hashing there, and flushes the buffer.
func (pc *peerCopy) compareHash(ctx context.Context, cp partlog.HashPoint) error {
	if pc.at.anchored && pc.at.Hash != cp.Hash {
		return pc.r.findWrongLog(ctx, pc.node, cp)
	}
	pc.at.Hash = cp.Hash
	pc.at.anchored = true
	if err := pc.flush(); err != nil {
		return err
	}
	pc.r.at = pc.at
	pc.r.hashPoint = cp
	pc.r.proved = true
	return nil
}

func (pc *peerCopy) flush() error {
	for i := range pc.buffered {
		h := &pc.buffered[i]
		if err := pc.r.push(h.Base, h.Batch); err != nil {
			return &pushError{err}
		}
		pc.r.at = h.after
		pc.r.showAt(h.after.Offset, pc.r.cost(h.Length, int64(h.Count)))
	}
	clear(pc.buffered)
	pc.buffered = pc.buffered[:0]
	pc.bytes = 0
	return nil
}

// finish compares the end of the copy with the committed log, and pushes the rest.
func (pc *peerCopy) finish(ctx context.Context) error {
	w := pc.r.want
	if err := pc.gap(ctx, w.End()); err != nil {
		return err
	}
	if err := pc.open.check(w); err != nil {
		return err
	}
	if pc.r.p.Compacted() {
		return pc.flush()
	}
	if pc.at.anchored && pc.at.Hash != w.Hash {
		return pc.r.findWrongLog(ctx, pc.node, w.End().Point())
	}
	if n := len(pc.buffered); n > 0 && w.LastBatch.Count > 0 && pc.buffered[n-1].Kind.Committed() {
		if got := pc.buffered[n-1].Header; got != w.LastBatch && (pc.at.anchored || !got.IsRestOf(w.LastBatch)) {
			return badPeerLogf("its last batch, at offset %d+%d, is not the one committed at %d+%d", got.Base, got.Count, w.LastBatch.Base, w.LastBatch.Count)
		}
	}
	return pc.flush()
}
