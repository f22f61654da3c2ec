package archive

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"lockstep/internal/backup/format"
)

// Span is everything that the backup has of one topic from a first point to a last one. That includes the records which retention
// or DeleteRecords removed in between, unless they were removed before they were stored.
type Span struct {
	Topic   uint64
	Sources []Source        // one for each generation; no offset is in two of them
	Starts  map[int32]int64 // each partition's log start offset at the first point that has the partition
	Last    *format.State   // the state at the last point
	// Overtaken has the lowest offset that a group had when the log start offset passed it. It may have skipped records from there on.
	Overtaken map[Position]int64
}

// Position is the key of a group's offset within a topic.
type Position struct {
	Group     format.Bytes
	Partition int32
	Share     bool
}

// Positions returns the offsets of consumer groups and the decided start offsets of share groups in a topic.
func Positions(s *format.State, topic uint64) map[Position]format.Offset {
	all := make(map[Position]format.Offset)
	for at, o := range s.Offsets {
		if at.Topic == topic && o.Offset >= 0 {
			all[Position{Group: at.Group, Partition: at.Partition}] = o
		}
	}
	for at, start := range s.ShareOffsets {
		if at.Topic == topic && start >= 0 {
			all[Position{Group: at.Group, Partition: at.Partition, Share: true}] = format.Offset{Offset: start}
		}
	}
	return all
}

// SpanOf returns the span of a single point, which is the last of chain and has the state s.
func SpanOf(chain []Point, s *format.State, topic uint64) *Span {
	src := SourceOf(chain, s)
	maps.DeleteFunc(src.Runs, func(at format.TP, _ []Run) bool { return at.Topic != topic })
	span := &Span{Topic: topic, Sources: []Source{src}, Starts: make(map[int32]int64), Last: s}
	for at, runs := range src.Runs {
		span.Starts[at.Partition] = runs[0].Start
	}
	return span
}

// Span follows a topic from one point to another of the same cluster. Both are given by their names.
func (a *Archive) Span(ctx context.Context, topic uint64, first, last string) (*Span, error) {
	name, _ := format.ParseName(last) // Find refuses a name that is not valid
	folder := ""
	if name.Generation != nil {
		folder = name.Generation.ClusterFolder
	}
	l, err := a.List(ctx, folder)
	if err != nil {
		return nil, err
	}
	tips, from, err := l.tipsBetween(first, last)
	if err != nil {
		return nil, err
	}

	span := &Span{Topic: topic, Starts: make(map[int32]int64), Overtaken: make(map[Position]int64)}
	for _, t := range tips {
		if err := a.extend(ctx, span, t, from); err != nil {
			return nil, err
		}
	}
	if !span.Last.FullyStored(topic) {
		return nil, fmt.Errorf("the point of %s does not have the whole topic", FormatTime(name.Time()))
	}
	span.removeOverlaps()
	return span, nil
}

// tipsBetween returns the first point, and the last point to read of each generation from the first point's to the last one's.
func (l *Listing) tipsBetween(first, last string) (tips []tip, from Point, err error) {
	oldest, from, err := l.Find(first)
	if err != nil {
		return nil, from, err
	}
	newest, to, err := l.Find(last)
	if err != nil {
		return nil, from, err
	}

	for _, g := range l.Generations {
		between := g == oldest || oldest.Number < g.Number && g.Number < newest.Number
		if p, found := g.Newest(to.Time(), false); between && found && g != newest {
			tips = append(tips, tip{g, p})
		}
	}
	return append(tips, tip{newest, to}), from, nil
}

// extend adds the source of one generation. Its points count from the time of from on.
func (a *Archive) extend(ctx context.Context, span *Span, t tip, from Point) error {
	chain, err := t.generation.Chain(t.Point)
	if err != nil {
		return err
	}
	begin := slices.IndexFunc(chain, func(p Point) bool { return p.ID == from.ID })
	if begin < 0 {
		begin = slices.IndexFunc(chain, func(p Point) bool { return p.TimeMs >= from.TimeMs })
	}
	if begin < 0 {
		begin = len(chain) - 1
	}

	src := Source{Chain: chain, Runs: make(map[format.TP][]Run)}
	state := new(format.State)
	n := lastSnapshot(chain[:begin+1])
	for o, err := range a.Headers(ctx, chain[n:]) {
		if err != nil {
			return err
		}
		if n > begin {
			span.noteOvertaken(state, o)
		}
		state.Apply(o)
		if n >= begin {
			span.noteRuns(src, state)
		}
		n++
	}
	span.Sources = append(span.Sources, src)
	span.Last = state
	return nil
}

// noteOvertaken compares the groups' offsets at one point with the log start offsets of the next.
func (span *Span) noteOvertaken(before *format.State, next *format.Object) {
	moved := make(map[int32]int64)
	for _, e := range next.Partitions.Set {
		if e.Key.Topic == span.Topic && e.Value.Start > before.Partitions[e.Key].Start {
			moved[e.Key.Partition] = e.Value.Start
		}
	}
	if len(moved) == 0 {
		return
	}

	for at, o := range Positions(before, span.Topic) {
		if lowest, known := span.Overtaken[at]; o.Offset < moved[at.Partition] && (!known || o.Offset < lowest) {
			span.Overtaken[at] = o.Offset
		}
	}
}

// noteRuns extends the source's runs to the ends of the partitions that a point has in full.
func (span *Span) noteRuns(src Source, s *format.State) {
	for n := range s.Topics[span.Topic].Partitions {
		at := format.TP{Topic: span.Topic, Partition: n}
		part := s.Partitions[at]
		if _, known := src.Run(at, part.Run); !known && part.FullyStored {
			run := Run{Number: part.Run, Start: part.Start, Uncommitted: make(map[format.Transaction]format.UncommittedTxn),
				Forgotten: make(map[format.Transaction]int64)}
			src.Runs[at] = append(src.Runs[at], run)
		}
		runs := src.Runs[at]
		if len(runs) == 0 || runs[len(runs)-1].Number != part.Run {
			continue
		}

		current := &runs[len(runs)-1]
		if _, known := span.Starts[n]; !known {
			span.Starts[n] = current.Start
		}
		if part.FullyStored {
			current.End = part.End
		}
		// The uploader forgets a transaction when it commits, and also when its records are deleted, whatever its outcome.
		for key, t := range current.Uncommitted {
			if t.End <= part.Start {
				current.Forgotten[key] = t.End
			}
		}
		clear(current.Uncommitted)
	}

	for key, t := range s.UncommittedTxns {
		if run, known := src.Run(key.TP, s.Partitions[key.TP].Run); known {
			run.Uncommitted[key] = t
		}
	}
}

// removeOverlaps leaves each offset to the newest run that has it, which knows the most about its transactions.
func (span *Span) removeOverlaps() {
	for n := range span.Starts {
		at := format.TP{Topic: span.Topic, Partition: n}
		below := int64(math.MaxInt64)
		for _, src := range slices.Backward(span.Sources) {
			runs := src.Runs[at]
			for i := range slices.Backward(runs) {
				runs[i].End = min(runs[i].End, below)
				below = min(below, runs[i].Start)
			}
			src.Runs[at] = slices.DeleteFunc(runs, func(r Run) bool { return r.End <= r.Start })
		}
	}
}
