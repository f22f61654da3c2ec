package check

import (
	"slices"
	"time"
)

// aging is what is known of a partition whose records may be deleted.
type aging struct {
	records  map[int64]*op // by offset
	end      int64         // the offset after the last of them
	keys     map[string][]*op
	largest  int   // bytes of the largest batch that was sent
	unplaced int64 // records that were sent, not refused, and never seen
	deleteTo int64 // the highest offset in a DeleteRecords
	told     int64 // the highest log start that anybody was told
	atLeast  int64 // the highest that a leader told, or that DeleteRecords acknowledged
	due      int64 // what the log start must reach in the end
	readers  map[string]*scanner
	orphans  map[copyOf]map[int64]bool // values without their tombstone, in the last scan
	finals   []final
}

// scanner is a reader of one partition. It talks to one process.
type scanner struct {
	atLeast int64 // the partition's, when the reader last began to ask
	told    int64 // the highest log start that it was told
}

// aging returns nil for a topic without settings, which keeps everything.
func (c *Checker) aging(k tp) *aging {
	if len(c.changes[k.topic]) == 0 {
		return nil
	}
	p := c.part(k)
	if p.aging == nil {
		p.aging = &aging{records: make(map[int64]*op), keys: make(map[string][]*op),
			readers: make(map[string]*scanner), orphans: make(map[copyOf]map[int64]bool)}
	}
	return p.aging
}

func (a *aging) reader(by string) *scanner {
	if a.readers[by] == nil {
		a.readers[by] = new(scanner)
	}
	return a.readers[by]
}

// deletionRow checks a row about a partition whose records may be deleted.
func (c *Checker) deletionRow(k tp, e Event) {
	a := c.aging(k)
	if a == nil || e.Kind == Scan && e.Reading == nil {
		c.r.doubt("a row of kind %q about %s lacks the topic's settings or what was read", e.Kind, k.topic)
		return
	}
	switch e.Kind {
	case Look:
		a.reader(e.By).atLeast = a.atLeast
	case Start:
		c.start(k, a, e)
	case Seen:
		c.seen(k, e)
	case Scan:
		c.scan(k, a, e)
	case Delete:
		a.deleteTo = max(a.deleteTo, e.Offset)
	case Deleted:
		c.goneBelow(k, a, e)
		a.atLeast = max(a.atLeast, e.Offset)
	case Due:
		c.noteDue(k, a, e.At)
	}
}

func (a *aging) sent(o *op) {
	a.largest = max(a.largest, o.bytes)
	a.unplaced++
	if o.key != "" {
		a.keys[o.key] = append(a.keys[o.key], o)
	}
}

// place notes a record's offset. It may be gone by the end, so it is judged now.
func (c *Checker) place(k tp, offset int64, r ref, now time.Duration) {
	a, o := c.aging(k), c.op(r)
	if a == nil || o == nil {
		return
	}
	switch {
	case o.state == refused:
		c.refusedStands(o, offset)
	case o.placed:
		c.r.add("duplicate", "%s record %d stands at %d and at %d of %s/%d", r.producer, r.seq, o.offset, offset, k.topic, k.partition)
		return
	default:
		a.unplaced--
	}
	o.placed, o.offset = true, offset
	a.records[offset], a.end = o, max(a.end, offset+1)
	if offset < a.told {
		c.missing(k, a, o, now, "the log start")
	}
}

// refuse notes that a record was refused. A reader may have been faster than the response.
func (c *Checker) refuse(o *op) {
	o.state = refused
	if o.placed {
		c.refusedStands(o, o.offset)
	} else if a := c.aging(o.tp); a != nil {
		a.unplaced--
	}
}

func (c *Checker) refusedStands(o *op, offset int64) {
	c.r.add("failed-visible", "%s record %d was refused and stands at %d of %s/%d", o.producer, o.seq, offset, o.tp.topic, o.tp.partition)
}

// bound returns the offset below which a response to a reader must have nothing.
func (a *aging) bound(e Event) int64 {
	s := a.reader(e.By)
	if e.Current {
		return max(s.told, s.atLeast)
	}
	return s.told
}

func (c *Checker) start(k tp, a *aging, e Event) {
	if bound := a.bound(e); e.Offset < bound {
		c.r.add("start-back", "%s was told by %s that %s/%d starts at %d, after it had started at %d", e.By, e.Text, k.topic, k.partition, e.Offset, bound)
	}
	s := a.reader(e.By)
	s.told = max(s.told, e.Offset)
	if e.Leading {
		a.atLeast = max(a.atLeast, e.Offset)
	}
	c.goneBelow(k, a, e)
}

// goneBelow judges the records that a log start takes away.
func (c *Checker) goneBelow(k tp, a *aging, e Event) {
	for offset := a.told; offset < min(e.Offset, a.end); offset++ {
		c.missing(k, a, a.records[offset], e.At, "the log start for "+e.By)
	}
	a.told = max(a.told, e.Offset)
}

// missing judges a record that a reader did not get. o is nil if nobody knows the record.
func (c *Checker) missing(k tp, a *aging, o *op, now time.Duration, where string) {
	if o == nil || o.gone {
		return
	}
	all, count := c.changes[k.topic], &c.r.Counts.Deletion
	may := func(by func(*change) bool) bool { return slices.ContainsFunc(all, by) }
	compacts := may(func(ch *change) bool { return ch.Compact && o.sent <= ch.until(now) })
	overwritten, perhaps := a.overwritten(o)
	switch {
	case o.offset < a.deleteTo:
		count.Erased++
	case may(func(ch *change) bool { return ch.Delete && ch.Age > 0 && o.older(ch.Age, ch.until(now)) }):
		count.Expired++
	case may(func(ch *change) bool { return ch.Delete && ch.Bytes > 0 && a.mayFollow(o, ch.Bytes, ch.until(now)) }):
		count.Trimmed++
	case compacts && overwritten:
		count.Compacted++
	case o.tombstone && may(func(ch *change) bool { return ch.Compact && o.older(ch.Tombstones, ch.until(now)) }):
		count.Cleaned++
		o.cleaned = true
	case compacts && perhaps:
		return // judged again when more is known
	default:
		c.r.add("early", "%s leaves out %s record %d at %d of %s/%d, %s after it was sent: nothing allows that yet", where,
			o.producer, o.seq, o.offset, k.topic, k.partition, (now - o.sent).Round(time.Millisecond))
	}
	o.gone = true
}

// clockError allows for timestamps in whole milliseconds, of a clock that may be slewed.
const clockError = 20 * time.Millisecond

// older reports whether the record may have had an age at a moment. It gets its timestamp
// after its Send row.
func (o *op) older(age, at time.Duration) bool { return o.sent+age <= at+clockError }

// mayFollow reports whether the log may have had so many bytes after a record at a moment.
// It has most if no batch was merged.
func (a *aging) mayFollow(o *op, bytes int, at time.Duration) bool {
	for offset := o.offset + 1; offset < a.end+a.unplaced && bytes > 0; offset++ {
		switch next := a.records[offset]; {
		case next == nil:
			bytes -= a.largest
		case next.sent > at:
			return false
		default:
			bytes -= next.bytes
		}
	}
	return bytes <= 0
}

// batchHeader is what a batch may lose when it is merged.
const batchHeader = 61

// noteDue notes what retention must delete of the records that are acknowledged by now. By
// size that is what lies beyond twice the limit, for a log is cut in steps.
func (c *Checker) noteDue(k tp, a *aging, now time.Duration) {
	s, ok := c.changes[k.topic].certain()
	if !ok {
		c.r.doubt("the last settings of %s are not known, so nothing had to expire", k.topic)
		return
	}
	behind := 0
	for offset := a.end - 1; s.Delete && offset >= a.due; offset-- {
		o := a.records[offset]
		if o == nil {
			continue
		}
		if s.Age > 0 && o.state == acked && o.ackedAt+s.Age <= now || s.Bytes > 0 && behind >= 2*s.Bytes {
			a.due = offset + 1
		}
		behind += o.bytes - batchHeader
	}
}

// Starts returns the log start that every current response must have from now on, and the one
// that the partition must reach after its Due row.
func (c *Checker) Starts(topic string, partition int32) (atLeast, due int64) {
	if a := c.aging(tp{topic, partition}); a != nil {
		return a.atLeast, a.due
	}
	return 0, 0
}

func (c *Checker) finishAging(k tp, a *aging) {
	if a.atLeast < a.due {
		c.r.add("overdue", "%s/%d starts at %d in the end, and its retention ends at %d", k.topic, k.partition, a.atLeast, a.due)
	}
	if len(a.finals) == 0 {
		c.r.doubt("%s/%d was not read in the end", k.topic, k.partition)
		return
	}
	for _, f := range a.finals[1:] {
		c.compareFinals(k, a, a.finals[0], f)
	}
}
