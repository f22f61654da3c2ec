package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// Merge is the part of a plan that keeps what was written since the restore point. If the topic in use is the point's own, all
// records keep their offsets. If it is a later topic of the same name, its records follow the point's, in the same partitions.
type Merge struct {
	// Sources begin with the topic of the restore point. The last restore point of the topic in use is final only after its deletion.
	Sources []fsm.RestoreSource `json:"sources"`
	// InUse is the id of the topic that must be paused and deleted first. It is 0 once that is done.
	InUse   uint64   `json:"in_use,omitempty"`
	KafkaID [16]byte `json:"kafka_id,omitzero"` // the id that the topic's running clients know
	// FirstFree is, by partition, the offset from which the records of later topics may follow.
	FirstFree []int64 `json:"first_free,omitempty"`
	// Shifts are, by partition, how far the offsets of the last source rise. They do not shrink when its log start offset advances,
	// because the operator may translate stored offsets by the plan.
	Shifts []int64 `json:"shifts,omitempty"`
	// MayExpire means that retention may delete some of the records at once.
	MayExpire bool `json:"may_expire,omitempty"`

	MergeSummary
}

// MergeSummary is what the operator is told about a merge. It is as of the plan, and later records are treated in the same way.
type MergeSummary struct {
	Returning int64    `json:"returning_offsets"` // the offsets that come back
	Kept      int64    `json:"kept_offsets"`      // the offsets that were written since
	Moves     []Move   `json:"moves,omitempty"`
	Repeats   []Repeat `json:"repeats,omitempty"`
	// GroupsAreBehind means that a consumer group has yet to read a record that comes back or moves.
	GroupsAreBehind bool `json:"groups_are_behind,omitempty"`
}

// Move says that the records from First to Last of a partition get the offsets from To on.
type Move struct {
	Partition int32 `json:"partition"`
	First     int64 `json:"first"`
	Last      int64 `json:"last"`
	To        int64 `json:"to"`
}

// Repeat says how many offsets a group reads again, although it has committed them.
type Repeat struct {
	Group   string `json:"group"`
	Offsets int64  `json:"offsets"`
}

// continuesTopic reports whether the restore point's topic was never deleted, except by a restore. m may be nil.
func (m *Merge) continuesTopic() bool { return m != nil && m.Sources[0].First != m.Sources[0].Last }

// appends reports whether the records of a topic of this cluster follow those of the restore point. m may be nil.
func (m *Merge) appends(topic uint64) bool {
	return m != nil && slices.ContainsFunc(m.Sources[1:], func(s fsm.RestoreSource) bool { return s.Topic == topic })
}

// withLastPoint returns the sources with another last restore point of the topic in use.
func (m *Merge) withLastPoint(point string) []fsm.RestoreSource {
	sources := slices.Clone(m.Sources)
	sources[len(sources)-1].Last = point
	if len(sources) > 1 {
		sources[len(sources)-1].First = point
	}
	return sources
}

// load reads the headers of the sources. chain and atPoint are those of the plan's restore point.
func (m *Merge) load(ctx context.Context, a *archive.Archive, chain []archive.Point, atPoint *format.State) (*merged, error) {
	var spans []*archive.Span
	for i, s := range m.Sources {
		if i == 0 && !m.continuesTopic() { // only this chain may have gaps that the operator has accepted
			spans = append(spans, archive.SpanOf(chain, atPoint, s.Topic))
			continue
		}
		span, err := a.Span(ctx, s.Topic, s.First, s.Last)
		if err != nil {
			return nil, err
		}
		spans = append(spans, span)
	}
	return mergeSpans(atPoint, spans, m), nil
}

// merged is one topic that is made of several spans. It has the id of the first.
type merged struct {
	contents
	topic   uint64
	spans   []*archive.Span
	logs    [][]placedLog // by partition
	skipped []int64       // see Topic.Skipped
	summary MergeSummary
}

// placedLog is one span's log of a partition, with its offsets in the merged topic.
type placedLog struct {
	span       int // index in merged.spans
	start, end int64
	shift      int64
}

func mergeSpans(atPoint *format.State, spans []*archive.Span, plan *Merge) *merged {
	m := &merged{topic: spans[0].Topic, spans: spans}
	topic := atPoint.Topics[m.topic]
	topic.Partitions = max(topic.Partitions, int32(len(plan.FirstFree)))
	for _, span := range spans {
		topic.Partitions = max(topic.Partitions, span.Last.Topics[span.Topic].Partitions)
	}

	m.continues = &fsm.Continued{Topic: spans[len(spans)-1].Topic}
	m.state = new(*atPoint)
	m.state.Topics = map[uint64]format.Topic{m.topic: topic}
	m.state.Partitions = make(map[format.TP]format.Partition)
	for n := range topic.Partitions {
		m.placePartition(n, ofPartition(plan.FirstFree, n), ofPartition(plan.Shifts, n))
	}

	for _, span := range spans {
		for _, src := range span.Sources {
			src.Into = m.topic
			m.sources = append(m.sources, src)
		}
	}
	m.placeGroups()
	return m
}

// ofPartition returns 0 for a partition that was added since the values were planned.
func ofPartition(values []int64, n int32) int64 {
	if int(n) >= len(values) {
		return 0
	}
	return values[n]
}

// placePartition puts the spans' logs of a partition one after the other. No record moves down, so a position in the topic in
// use is not above the record that it stood for.
func (m *merged) placePartition(n int32, free, plannedShift int64) {
	whole := format.Partition{Start: m.spans[0].Starts[n], FullyStored: true}
	var logs []placedLog
	for i, span := range m.spans {
		at := format.TP{Topic: span.Topic, Partition: n}
		last := span.Last.Partitions[at]
		log := placedLog{span: i, start: span.Starts[n], end: last.End}
		isLast := i == len(m.spans)-1
		if isLast {
			log.shift = plannedShift
		}
		if i > 0 && log.start < log.end {
			log.shift = max(log.shift, free-log.start)
			m.summary.Moves = append(m.summary.Moves, Move{Partition: n, First: log.start, Last: log.end - 1, To: log.start + log.shift})
		}
		m.count(i, log, last)
		if isLast {
			m.continues.Shifts = append(m.continues.Shifts, log.shift)
		}

		for _, src := range span.Sources {
			for r := range src.Runs[at] {
				src.Runs[at][r].Shift = log.shift
			}
		}
		log.start += log.shift
		log.end += log.shift
		whole.End = max(whole.End, log.end) // also for an emptied log, whose producers may retry batches below its end
		if i == 0 || log.start < log.end {
			logs = append(logs, log)
		}
		free = max(free, last.FirstNewOffset()+log.shift)
	}

	m.state.Partitions[format.TP{Topic: m.topic, Partition: n}] = whole
	m.logs = append(m.logs, logs)
	m.skipped = append(m.skipped, free-whole.End)
}

// count adds a log to the summary. Only a span over several points has knowledge of overtaken groups.
func (m *merged) count(span int, log placedLog, last format.Partition) {
	switch {
	case span > 0:
		m.summary.Kept += log.end - log.start
	case m.spans[0].Overtaken == nil:
		m.summary.Returning += log.end - log.start
	default:
		m.summary.Returning += last.Start - log.start
		m.summary.Kept += log.end - last.Start
	}
}

// placeGroups gives each group the lowest offset that it may not have read. A group has one offset for a partition, so it may read
// later records twice.
func (m *merged) placeGroups() {
	var committed []map[archive.Position]format.Offset // by span
	positions := make(map[archive.Position]bool)
	for _, span := range m.spans {
		committed = append(committed, archive.Positions(span.Last, span.Topic))
		for at := range committed[len(committed)-1] {
			positions[at] = true
		}
	}
	positions = inAllPartitions(positions, int32(len(m.logs)))

	m.state.Offsets = make(map[format.GroupTP]format.Offset)
	m.state.ShareOffsets = make(map[format.GroupTP]int64)
	repeats := make(map[string]int64)
	for at := range positions {
		o, repeated := m.resumeAt(at, committed)
		repeats[string(at.Group)] += repeated
		key := format.GroupTP{Group: at.Group, Topic: m.topic, Partition: at.Partition}
		if at.Share {
			m.state.ShareOffsets[key] = o.Offset
			continue
		}
		m.state.Offsets[key] = o
		if o.Offset < m.endOfChanges(at.Partition) {
			m.summary.GroupsAreBehind = true
		}
	}

	for _, group := range slices.Sorted(maps.Keys(repeats)) {
		m.summary.Repeats = append(m.summary.Repeats, Repeat{Group: group, Offsets: repeats[group]})
	}
	slices.SortStableFunc(m.summary.Repeats, func(a, b Repeat) int { return cmp.Compare(b.Offsets, a.Offsets) })
}

// endOfChanges returns the offset after the last record that comes back or moves in a partition. A record that moves gets the
// retention of the old topic, which may be shorter.
func (m *merged) endOfChanges(partition int32) int64 {
	at := format.TP{Topic: m.topic, Partition: partition}
	if len(m.spans) == 1 && m.spans[0].Overtaken != nil {
		return m.spans[0].Last.Partitions[at].Start
	}
	return m.state.Partitions[at].End
}

// inAllPartitions gives every group a position in every partition. Without one, it might begin at the log end.
func inAllPartitions(positions map[archive.Position]bool, partitions int32) map[archive.Position]bool {
	all := make(map[archive.Position]bool)
	for at := range positions {
		for at.Partition = 0; at.Partition < partitions && !all[at]; at.Partition++ {
			all[at] = true
		}
	}
	return all
}

// resumeAt returns where a group continues in a partition, and how many offsets above that it has committed.
//
// An offset in a later topic proves nothing. A consumer that ran through the deletion commits its old position there, or the log end
// to which it has been reset.
func (m *merged) resumeAt(at archive.Position, committed []map[archive.Position]format.Offset) (resume format.Offset, repeated int64) {
	logs := m.logs[at.Partition]
	within := func(log placedLog, offset int64) int64 { return min(max(offset+log.shift, log.start), log.end) }

	resume = committed[0][at]
	resume.Offset = within(logs[0], resume.Offset)
	if lowest, overtaken := m.spans[0].Overtaken[at]; overtaken && lowest < resume.Offset {
		repeated = resume.Offset - within(logs[0], lowest)
		resume = format.Offset{Offset: within(logs[0], lowest)}
	}
	if len(logs) > 1 && resume.Offset == logs[0].end {
		resume = format.Offset{Offset: logs[1].start}
	}

	for _, log := range logs[1:] {
		repeated += within(log, committed[log.span][at].Offset) - log.start
	}
	return resume, repeated
}
