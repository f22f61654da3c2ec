package repair

import (
	"cmp"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// finding is a difference between the local broker's log and the committed log.
type finding struct {
	cause         Cause
	offset        int64
	text          string
	confirmations int  // how often it must be found in a row to count
	lateStart     bool // a higher committed log start offset would explain it
	gap           bool // a newer catalog might list it as a lost range
}

func (f *finding) reason() string { return f.cause.Reasonf("offset %d: %s", f.offset, f.text) }

func (f *finding) same(o *finding) bool {
	return o != nil && f.cause == o.cause && f.offset == o.offset
}

// confirmations is how often in a row the scrub must make the same finding before it quarantines the replica.
const confirmations = 2

func newFinding(cause Cause, offset int64, format string, args ...any) *finding {
	return &finding{cause: cause, offset: offset, text: fmt.Sprintf(format, args...), confirmations: confirmations}
}

// reading is the state of one scrub pass over a partition's log. Everything from its start up to its position has been checked.
type reading struct {
	from    int64  // where it began
	first   bool   // nothing was read yet
	size    int64  // in bytes
	records bool   // a batch other than a filler was read
	gap     *int64 // the first gap of a compacted log outside the lost ranges; nil: none
	partlog.Position

	chained  bool  // the running hash started from a committed hash
	anchor   int64 // the log below this offset matches the committed hash; 0: unknown
	unhashed int64 // see Partition
}

// newReading begins at a log's start. The hash begins with the empty log, or at the first hash point.
func newReading(start, unhashed int64, want *fsm.Partition) *reading {
	r := &reading{from: start, first: true, Offset: start, chained: start == 0, unhashed: unhashed}
	for _, c := range want.HashPoints {
		if c.Offset == start {
			r.chained = true
			r.Hash = c.Hash
			r.anchor = start
		}
	}
	return r
}

// proved returns the offset up to which the log has passed every check that applies to it. Hashes do not apply to a compacted log,
// or to a log in which the pass has not reached a hash point yet.
func (r *reading) proved() int64 {
	if r.chained {
		return r.anchor
	}
	return r.Offset
}

// missing returns the finding that the log has no batch at the position.
func (r *reading) missing(format string, args ...any) *finding {
	f := newFinding(CauseDivergent, r.Offset, format, args...)
	f.lateStart = r.first
	return f
}

// checkBatch checks the broker's batch at the position, and advances past it. Batches at or above offset to are not checked yet.
func (r *reading) checkBatch(tp fsm.TP, b kafkawire.Batch, want *fsm.Partition, to int64, gaps Gaps) *finding {
	base := b.BaseOffset()
	next := partlog.LastOffset(b) + 1
	compacted := gaps.Anywhere
	switch {
	case b.LastOffsetDelta() < 0 || next <= r.Offset:
		return newFinding(CauseCorrupt, r.Offset, "the broker has a batch there that says it holds offsets %d to %d", base, next-1)
	case !b.ChecksumOK():
		return newFinding(CauseCorrupt, base, "the batch there has a wrong checksum")
	case partlog.Foreign(tp.Topic, b) != "":
		return newFinding(CauseForeign, base, "the batch there %s", partlog.Foreign(tp.Topic, b))
	case base > r.Offset && !compacted && !gaps.wasAdoptedBefore(partlog.Of(b)):
		return r.missing("there is no batch: the next one is at offset %d", base)
	case base < r.Offset && !r.first && !compacted:
		return newFinding(CauseDivergent, r.Offset, "the previous batch ends there, but the next batch begins earlier, at offset %d", base)
	case next > to:
		return newFinding(CauseDivergent, base, "the batch there ends at offset %d, where no committed batch ends", next)
	}
	it := partlog.Of(b)
	gap, unexplained := r.gapUpTo(it, gaps)
	switch {
	case compacted:
		r.chained = false
		if unexplained && r.gap == nil {
			r.gap = &gap
		}
	case unexplained:
		f := newFinding(CauseDivergent, gap, "there is no record, and no loss of it was accepted")
		f.gap = true
		f.lateStart = true
		return f
	default:
		if f := r.checkOrder(it, want, gaps.Some); f != nil {
			return f
		}
	}
	r.Offset = next
	r.first = false
	r.records = r.records || it.Kind != partlog.Filler
	return nil
}

// gapUpTo returns the first offset without a record between the position and the end of the item, and whether no accepted data
// loss explains it. Fillers are legitimate if the copy producer wrote them (flat.go), in an adopted part, and before the first
// record.
func (r *reading) gapUpTo(it partlog.Item, gaps Gaps) (offset int64, unexplained bool) {
	end := it.Base
	if it.Kind == partlog.Filler && !it.ByCopyProducer() && (r.records || gaps.Anywhere) {
		end = it.End()
	}
	from := max(r.Offset, r.unhashed)
	if !gaps.Anywhere { // else a gap is only a reason to ask the peers
		from = max(from, gaps.AdoptedEnd)
	}
	offset = gaps.Lost.Skip(from)
	return offset, offset < end
}

// checkOrder checks the sequence and the hash, which only logs without compaction have.
func (r *reading) checkOrder(it partlog.Item, want *fsm.Partition, mayBeFlat bool) *finding {
	if !it.Kind.Committed() || it.Base < r.unhashed || mayBeFlat && it.ByCopyProducer() {
		// A copy filled offsets that its source did not have, or re-batched records. Such batches may span hash points.
		r.chained = false
		r.Next = partlog.EpochSequence{}
		return r.compareHash(want, it.End()-1, it.End())
	}
	if err := r.Admits(it.EpochSequence()); err != nil && !r.first {
		return newFinding(CauseDivergent, it.Base, "the batch there %v", err)
	}
	// The offset moves only if nothing is found.
	after := r.Advance(it)
	r.Next = after.Next
	r.Hash = after.Hash

	w := want.LastBatch
	isLast := it.End() == want.NextOffset && w.Count > 0
	if isLast && it.Header != w && !(r.first && it.IsRestOf(w)) {
		return newFinding(CauseDivergent, it.Base, "the last batch there is not the committed one: it has %d offsets, but the committed batch has %d at offset %d",
			it.Count, w.Count, w.Base)
	}
	return r.compareHash(want, it.Base, it.End())
}

// compareHash compares the hash at the hash points and at the log end.
func (r *reading) compareHash(want *fsm.Partition, base, next int64) *finding {
	i, _ := slices.BinarySearchFunc(want.HashPoints, base+1, func(c partlog.HashPoint, at int64) int { return cmp.Compare(c.Offset, at) })
	if i < len(want.HashPoints) && want.HashPoints[i].Offset < next {
		return newFinding(CauseDivergent, base, "the batch there ends at offset %d, but a committed batch begins at %d", next, want.HashPoints[i].Offset)
	}
	hash := want.Hash
	ok := next == want.NextOffset
	if i < len(want.HashPoints) && want.HashPoints[i].Offset == next {
		hash = want.HashPoints[i].Hash
		ok = true
	}
	switch {
	case !ok:
		return nil
	case r.chained && r.Hash != hash:
		return newFinding(CauseDivergent, r.anchor, "something between there and offset %d is not what was committed: its hash differs", next)
	}
	r.chained = true
	r.Hash = hash
	r.anchor = next
	return nil
}
