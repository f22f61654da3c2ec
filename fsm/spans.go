package fsm

import (
	"math"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// RetentionLevel is the feature level with KeepSpans, and with LogStart.Revision.
const RetentionLevel = 5

// KeepSpans makes a group's partitions track the age and size of their logs from now on. Repeats only advance an idle group's
// replicated clock.
type KeepSpans struct{}

// A Span is a range of a partition's log, from the end of the previous span. Like a segment in Kafka, it has a size and
// timestamps, so the leader applies retention without reading a broker.
type Span struct {
	End int64
	// Unread marks records that predate KeepSpans or were adopted from a broker, so only End and UntimedMs are known. Only the
	// first span can be unread.
	Unread bool
	// Bytes is the size before compaction, including records below the log start offset. After a truncation it is too low.
	Bytes    int64
	FirstMs  int64 // max timestamp of the first batch; 0 if it has none
	NewestMs int64 // the highest timestamp
	BeganMs  int64 // the group's clock at the first batch
	// UntimedMs is the group's clock, plus 1, at the newest batch without a timestamp; 0 if there
	// is none. Such a batch ages by this clock.
	UntimedMs int64
}

// A span rolls at 1/32 of the log's size or age. So there are few, and deleting whole spans retains only a few percent extra.
const (
	maxSpans     = 64
	spanFraction = 32
	minSpanBytes = 64 << 10
	minSpanMs    = 1000
)

func (g *Group) keepSpans() Result {
	if !g.KeepsSpans {
		g.KeepsSpans = true
		for _, p := range g.Partitions {
			p.beginSpans(g.ClockMs)
		}
	}
	return Result{}
}

// beginSpans covers the partition's existing records with one unread span.
func (p *Partition) beginSpans(nowMs int64) {
	if p.NextOffset > p.LogStart {
		p.Spans = []Span{UnreadSpan(p.NextOffset, nowMs)}
	}
}

// UnreadSpan stands for records up to end that were in the log when the group's clock showed nowMs.
func UnreadSpan(end, nowMs int64) Span {
	return Span{End: end, Unread: true, BeganMs: nowMs, UntimedMs: nowMs + 1}
}

// IsGap reports whether a span has only offsets without records. It has no size and no age. A consumer's position may lie in it,
// so retention removes it only together with a later record.
func (s Span) IsGap() bool { return !s.Unread && s.Bytes == 0 && s.NewestMs == 0 && s.UntimedMs == 0 }

// spanOf returns the span of one item.
func spanOf(it partlog.Item, nowMs int64) Span {
	if it.IsGap() {
		return Span{End: it.End(), BeganMs: nowMs}
	}
	timestamp := it.Batch.MaxTimestamp()
	s := Span{End: it.End(), Bytes: int64(it.Length), FirstMs: max(timestamp, 0), NewestMs: max(timestamp, 0), BeganMs: nowMs}
	if timestamp < 0 {
		s.UntimedMs = nowMs + 1
	}
	return s
}

// addToSpans accounts for a batch or marker that was just appended.
func (p *Partition) addToSpans(it partlog.Item, nowMs int64) {
	s := spanOf(it, nowMs)
	if n := len(p.Spans); n > 0 && p.lastSpanTakes(s, nowMs) {
		p.Spans[n-1].join(s)
		return
	}
	if len(p.Spans) == maxSpans {
		p.joinSmallestSpans(nowMs)
	}
	p.Spans = append(p.Spans, s)
}

// join extends a span by the one that follows it.
func (s *Span) join(next Span) {
	s.End = next.End
	s.Bytes += next.Bytes
	s.NewestMs = max(s.NewestMs, next.NewestMs)
	s.UntimedMs = max(s.UntimedMs, next.UntimedMs)
}

// spanLimits returns the size and the duration at which a span is full.
func (p *Partition) spanLimits(nowMs int64) (bytes, ms int64) {
	for i := range p.Spans {
		bytes += p.Spans[i].Bytes
	}
	return max(bytes/spanFraction, minSpanBytes), max((nowMs-p.Spans[0].BeganMs)/spanFraction, minSpanMs)
}

// lastSpanTakes reports whether the next span is joined to the last one. A gap has a span of its own.
func (p *Partition) lastSpanTakes(next Span, nowMs int64) bool {
	last := &p.Spans[len(p.Spans)-1]
	if last.IsGap() || next.IsGap() {
		return last.IsGap() && next.IsGap()
	}
	bytes, ms := p.spanLimits(nowMs)
	return !last.Unread && last.Bytes < bytes && nowMs-last.BeganMs < ms
}

// joinSmallestSpans joins the two neighbours that together are least full.
func (p *Partition) joinSmallestSpans(nowMs int64) {
	bytes, ms := p.spanLimits(nowMs)
	best := 0
	least := int64(math.MaxInt64)
	for i := 0; i+2 < len(p.Spans); i++ {
		a := &p.Spans[i]
		b := &p.Spans[i+1]
		full := max((a.Bytes+b.Bytes)/(bytes/100), (p.Spans[i+2].BeganMs-a.BeganMs)/(ms/100)) // in percent
		if a.IsGap() || b.IsGap() {
			full = math.MaxInt64 - 1 // only if there is no other pair
		}
		if full < least && !a.Unread {
			best = i
			least = full
		}
	}
	p.Spans[best].join(p.Spans[best+1])
	p.Spans = slices.Delete(p.Spans, best+1, best+2)
}

// dropSpansBelow drops the spans that have no record at or above start.
func (p *Partition) dropSpansBelow(start int64) {
	p.Spans = slices.DeleteFunc(p.Spans, func(s Span) bool { return s.End <= start })
	if len(p.Spans) == 0 {
		p.Spans = nil
	}
}

// truncateSpans ends the spans at the log end. What is left of a span counts no bytes, so that
// retention by size never deletes too much.
func (p *Partition) truncateSpans() {
	i := slices.IndexFunc(p.Spans, func(s Span) bool { return s.End >= p.NextOffset })
	if i < 0 {
		return
	}
	if s := &p.Spans[i]; s.End > p.NextOffset {
		s.End = p.NextOffset
		s.Bytes = 0
	}
	p.Spans = p.Spans[:i+1]
	p.dropSpansBelow(p.LogStart)
}

// The encoding of a partition's spans: their count, and for each its offsets, 1 if it is unread,
// Bytes, FirstMs, NewestMs minus FirstMs, the clock minus BeganMs, and UntimedMs.

const minSpanSize = 7

func (p *Partition) appendSpans(b []byte, nowMs int64) []byte {
	b = codec.AppendNumbers(b, int64(len(p.Spans)))
	from := p.LogStart
	for _, s := range p.Spans {
		b = codec.AppendNumbers(b, s.End-from, int64(codec.Flag(s.Unread)), s.Bytes, s.FirstMs, s.NewestMs-s.FirstMs, nowMs-s.BeganMs, s.UntimedMs)
		from = s.End
	}
	return b
}

func (r *stateReader) spans(p *Partition, nowMs int64) {
	n := r.Count("spans", minSpanSize)
	from := p.LogStart
	for i := 0; i < min(n, maxSpans) && r.Err == nil; i++ {
		s := Span{End: from + int64(r.Number("offsets of a span", uint64(p.NextOffset-from))), Unread: r.Number("unread span", 1) == 1}
		s.Bytes = int64(r.Number("bytes of a span", math.MaxInt64/(2*maxSpans)))
		s.FirstMs = r.Int63("first timestamp of a span")
		s.NewestMs = s.FirstMs + int64(r.Number("newest timestamp of a span", uint64(math.MaxInt64-s.FirstMs)))
		s.BeganMs = nowMs - int64(r.Number("age of a span", uint64(nowMs)))
		s.UntimedMs = int64(r.Number("untimed batch of a span", uint64(nowMs)+1))
		if s.End == from || s.Unread && i > 0 {
			r.Fail("span %d of %s is empty, or unread and not the first", i, p.TP)
		}
		p.Spans = append(p.Spans, s)
		from = s.End
	}
	if n > maxSpans || from != p.NextOffset {
		r.Fail("the %d spans of %s end at %d, the log at %d", n, p.TP, from, p.NextOffset)
	}
}
