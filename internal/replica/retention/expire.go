package retention

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// The state machine knows the size and timestamps of each span (range of offsets) of a log, which is usually enough to find what
// has expired. The broker's log is read in three cases: the oldest span's size and timestamps are unknown (Unread), keeping that
// span would exceed the retention by an eighth (for example after the retention was lowered), or compaction has made the log
// smaller than its spans say.
const (
	leeway = 8

	readBytes  = 1 << 20
	firstBytes = 16 << 10 // often the first batch has not expired
	// roundBytes is how much is read of one partition before the others have their turn.
	roundBytes = 32 << 20
)

// partitionLog is a partition as one check sees it.
type partitionLog struct {
	tp        fsm.TP
	topic     string
	revision  uint64 // of the settings
	limits    limits
	start     int64      // committed
	spans     []fsm.Span // not empty
	end       int64      // the local broker has everything below it
	stable    int64      // committed
	compacted bool

	transactions bool  // the log has had transactions
	deadLetter   int64 // see firstDeadLetter
}

// piece is a stretch of a log that ends at an offset, and its size.
type piece struct{ end, bytes int64 }

// readings cache what the leader has read of a partition. They stay valid, because batches on a broker are never truncated.
type readings struct {
	// The oldest batch that had not expired: its offsets, and its max timestamp.
	firstFrom, firstEnd, firstMs int64
	// fillers is the last run of fillers that was read. It may be longer than one round can read.
	fillers kafkawire.Offsets

	pieces []piece // from the log start on
	sizing sizing  // the settings under which pieces were measured
	stale  bool    // compaction may have made them smaller since

	waitingSinceMs int64 // since when retention waits for a peer to copy the log; 0: it does not
	advancedMs     int64 // when that peer was last seen to make progress
	heldSinceMs    int64 // since when it waits for a dead letter; 0: it does not
}

type sizing struct {
	limit     int64
	compacted bool
}

// expiry finds what retention deletes of one partition.
type expiry struct {
	*partitionLog
	*readings
	broker ranger
	now    moment
	budget int64 // bytes that may still be read
}

// ranger reads a broker's log.
type ranger interface {
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error)
}

// errMore means that the budget was spent, and more may have expired.
var errMore = errors.New("more is to be read")

// maxHoldMs bounds the wait for a copy that makes no progress, and any wait while disks are short of room.
const maxHoldMs = 60 * 60 * 1000

// waitsForCopy reports whether retention is paused because a peer is copying the log. A copy of a log with transactions cannot
// continue once the log start offset has passed it, and the whole topic would have to be copied again.
func (x *expiry) waitsForCopy(c Copies) bool {
	if !x.transactions || !c.BeingCopied(x.tp) {
		x.waitingSinceMs = 0
		return false
	}

	x.waitingSinceMs = cmp.Or(x.waitingSinceMs, x.now.wallMs)
	if c.CopyAdvances(x.tp) {
		x.advancedMs = x.now.wallMs
	}
	if x.now.wallMs-x.waitingSinceMs < maxHoldMs {
		return true
	}
	return x.now.wallMs-x.advancedMs < maxHoldMs && c.DisksLast(maxHoldMs*time.Millisecond)
}

// newStart returns the offset below which everything has expired. The offset is valid even if there is an error. It never passes
// the last stable offset, because no read_committed consumer can have read the records after it.
func (x *expiry) newStart(ctx context.Context) (int64, error) {
	most := min(x.end, max(x.stable, x.start))
	byTime, timeErr := x.byTime(ctx)
	if byTime >= most {
		return most, nil
	}
	bySize, sizeErr := x.bySize(ctx)
	return min(max(x.start, byTime, bySize), most), errors.Join(timeErr, sizeErr)
}

func (x *expiry) byTime(ctx context.Context) (start int64, err error) {
	start = x.start
	if x.limits.ms < 0 {
		return start, nil
	}
	for _, s := range x.spans {
		if !s.Unread && x.limits.expired(s.NewestMs, x.now) && x.limits.untimedExpired(s.UntimedMs, x.now) {
			start = s.End
			continue
		}
		if overdueMs := x.now.wallMs - s.FirstMs - x.limits.ms; !s.Unread && overdueMs <= x.limits.ms/leeway {
			break
		}
		start, err = x.readByTime(ctx, start, s)
		if start < s.End && !x.onlyFillers(start, s.End) {
			break
		}
	}
	return start, err
}

// onlyFillers reports whether a range of offsets is known to have nothing but fillers.
func (x *expiry) onlyFillers(from, to int64) bool {
	return x.fillers.First == from && x.fillers.End >= to
}

// readByTime returns the start of a span's first unexpired batch.
//
// A filler does not show the age of the records that it replaces, and a consumer's committed offset may point into it. A filler is
// therefore deleted only when a later record has expired.
func (x *expiry) readByTime(ctx context.Context, start int64, s fsm.Span) (int64, error) {
	if x.firstFrom <= start && start < x.firstEnd && !x.limits.expired(x.firstMs, x.now) {
		return start, nil
	}
	if x.fillers.First != start {
		x.fillers = kafkawire.Offsets{First: start, End: start}
	}

	end, err := x.read(ctx, x.fillers.End, min(s.End, x.end), func(b kafkawire.Batch) bool {
		next := b.Offsets().End
		switch {
		case b.IsOrWasFiller():
			x.fillers.End = next
		case x.limits.batchExpired(b, s.UntimedMs, x.now):
			x.fillers = kafkawire.Offsets{First: next, End: next}
		default:
			x.firstFrom = x.fillers.First
			x.firstEnd = next
			x.firstMs = b.MaxTimestamp()
			return false
		}
		return true
	})

	x.fillers.End = end // the log cleaner may have removed the last fillers
	return x.fillers.First, err
}

// waitsForClock reports whether the log begins with a batch without timestamps, which ages by the Raft group's clock.
func (x *expiry) waitsForClock() bool {
	first := x.spans[0]
	untimedSpan := !first.Unread && first.UntimedMs > 0
	untimedBatch := x.firstEnd > x.start && x.firstMs < 0
	return x.limits.ms >= 0 && (untimedSpan || untimedBatch)
}

func (x *expiry) bySize(ctx context.Context) (int64, error) {
	limit := x.limits.bytes
	if now := (sizing{limit, x.compacted}); x.sizing != now {
		x.pieces = nil
		x.sizing = now
		x.stale = false
	}
	if limit < 0 {
		return x.start, nil
	}
	all := make([]piece, len(x.spans))
	for i, s := range x.spans {
		all[i] = piece{s.End, s.Bytes}
	}
	if x.compacted {
		if !x.spans[0].Unread && size(all) <= limit {
			return x.start, nil
		}
		return x.compactedBySize(ctx)
	}
	start, kept := cut(x.start, all, limit)
	if len(kept) == 0 {
		return start, nil
	}
	oldest := x.spans[len(all)-len(kept)]
	if !oldest.Unread && (oldest.Bytes <= limit/leeway || size(kept) <= limit+limit/leeway) {
		return start, nil
	}
	err := x.measure(ctx, start, min(oldest.End, x.end))
	start, _ = cut(start, slices.Concat(x.pieces, kept[1:]), limit)
	return start, err
}

// compactedBySize deletes only by sizes that were just read. Cached sizes only decide when to read again.
func (x *expiry) compactedBySize(ctx context.Context) (int64, error) {
	limit := x.limits.bytes
	if err := x.measure(ctx, x.start, x.end); err != nil {
		return x.start, err
	}
	if x.stale && size(x.pieces) <= limit+limit/leeway {
		return x.start, nil
	}
	if x.stale {
		x.pieces = nil
		x.stale = false
		return x.compactedBySize(ctx)
	}
	x.stale = true
	start, _ := cut(x.start, x.pieces, limit)
	return start, nil
}

// measure makes pieces cover the log between two offsets.
func (x *expiry) measure(ctx context.Context, from, to int64) error {
	x.pieces = slices.DeleteFunc(x.pieces, func(p piece) bool { return p.end <= from || p.end > to })
	if n := len(x.pieces); n > 0 {
		from = x.pieces[n-1].end
	}
	most := max(x.limits.bytes/(4*leeway), firstBytes/4)
	_, err := x.read(ctx, from, to, func(b kafkawire.Batch) bool {
		if n := len(x.pieces); n == 0 || x.pieces[n-1].bytes >= most {
			x.pieces = append(x.pieces, piece{})
		}
		last := &x.pieces[len(x.pieces)-1]
		last.end = partlog.LastOffset(b) + 1
		if !b.IsOrWasFiller() { // a long gap must not displace the records before it
			last.bytes += int64(len(b))
		}
		return true
	})
	if len(x.pieces) > maxPieces {
		x.pieces = joinOldest(x.pieces, x.limits.bytes)
	}
	return err
}

// maxPieces is more than a log within its limit has.
const maxPieces = 8 * leeway

// joinOldest merges all pieces that exceed retention.bytes into one.
func joinOldest(pieces []piece, limit int64) []piece {
	end, kept := cut(0, pieces, limit)
	if len(kept) == len(pieces) {
		return pieces
	}
	return slices.Concat([]piece{{end, size(pieces) - size(kept)}}, kept)
}

// cut drops the oldest pieces while the rest has at least limit bytes, as Kafka drops segments. The
// first piece's own size does not matter, so it may be unknown or partly deleted.
func cut(start int64, pieces []piece, limit int64) (newStart int64, kept []piece) {
	for rest := size(pieces); len(pieces) > 0 && rest-pieces[0].bytes >= limit; pieces = pieces[1:] {
		start = pieces[0].end
		rest -= pieces[0].bytes
	}
	return start, pieces
}

func size(pieces []piece) (bytes int64) {
	for _, p := range pieces {
		bytes += p.bytes
	}
	return bytes
}

// read calls visit for the local broker's batches between two offsets, until it returns false. It returns the offset after the
// last batch that visit accepted.
func (x *expiry) read(ctx context.Context, from, to int64, visit func(kafkawire.Batch) bool) (int64, error) {
	most := int32(firstBytes)
	fetch := func(from int64) ([]byte, error) {
		if x.budget <= 0 {
			return nil, errMore
		}
		raw, _, err := x.broker.Range(ctx, x.topic, x.tp.Partition, from, x.end, most)
		x.budget -= int64(len(raw))
		most = readBytes
		return raw, err // it is empty if compaction removed the rest, or the broker has just lost it
	}
	for b, err := range broker.LogBatches(from, to, fetch) {
		switch {
		case err != nil:
			return from, err
		case b.BaseOffset() >= to:
			return to, nil
		case !visit(b):
			return from, nil
		}
		from = b.Offsets().End
	}
	return from, nil
}
