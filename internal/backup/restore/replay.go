package restore

import (
	"context"
	"fmt"
	"maps"
	"math"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/kafkawire"
)

// noTopic takes the place of the catalog's topic id in restored batches, because the topic is not in the catalog yet.
const noTopic = foreigntopics.RestoreWriter

// Log is a partition that is being restored. It receives the records that a read_committed consumer would see, without their
// transactions, and fillers for all other offsets.
type Log struct {
	End           int64 // its current log end offset
	LogAppendTime bool  // whether the topic's message.timestamp.type is LogAppendTime
	// Gaps means that Append accepts a batch beyond the log end offset. Only an empty last offset then needs a filler.
	Gaps bool
	// Append receives the batches in offset order.
	Append func(partlog.Item) error

	last *lastRecords // for --compact; nil keeps all records
	// index, if set, receives the records instead of Append, and no fillers are written.
	index func(base int64, records []kafkawire.Record) error
}

// neededTopics returns the topics for which an object has batches of the current format.Partition.Run at or above offset from.
func neededTopics(o *format.Object, s *format.State, from func(format.TP) int64) map[uint64]bool {
	needed := make(map[uint64]bool)
	for _, e := range o.Partitions.Set {
		if at, known := s.Partitions[e.Key]; known && e.Value.Run == at.Run && e.Value.Stored > from(e.Key) {
			needed[e.Key.Topic] = true
		}
	}
	return needed
}

// Replay appends to logs up to the last restore point of chain, whose state is s, and then adds skip empty offsets. It reports
// progress in bytes to onRead, possibly from several goroutines. A topic's bytes are reported only if logs has its partition 0.
func Replay(ctx context.Context, a *archive.Archive, chain []archive.Point, s *format.State, logs map[format.TP]*Log, skip int64, onRead func(bytes int64)) error {
	from, restored := make(map[format.TP]int64, len(logs)), make(map[uint64]bool)
	for at, l := range logs {
		from[at] = max(l.End, s.Partitions[at].Start)
		restored[at.Topic] = true
	}
	done := func(f format.Frame) {
		if l := logs[format.TP{Topic: f.Topic}]; l != nil && l.last == nil { // --compact counts written bytes instead
			onRead(f.Bytes)
		}
	}
	wanted := func(o *format.Object) func(uint64) bool {
		all := neededTopics(o, s, func(at format.TP) int64 { return s.Partitions[at].Start })
		left := neededTopics(o, s, func(at format.TP) int64 {
			if offset, written := from[at]; written {
				return offset
			}
			return math.MaxInt64
		})
		for _, f := range o.Frames {
			if restored[f.Topic] && all[f.Topic] && !left[f.Topic] { // already written, or only for partitions that are not in logs
				done(f)
			}
		}
		return func(topic uint64) bool { return restored[topic] && left[topic] }
	}
	if err := fillAll(logs, func(at format.TP) int64 { return s.Partitions[at].Start }); err != nil {
		return err
	}
	for f, err := range a.Frames(ctx, chain, wanted) {
		for i := 0; err == nil && i < len(f.Sections); i++ {
			if section := f.Sections[i]; logs[section.TP] != nil {
				err = logs[section.TP].appendSection(section, s)
			}
		}
		if err != nil {
			return err
		}
		done(f.Frame)
	}
	return fillAll(logs, func(at format.TP) int64 { return s.Partitions[at].End + skip })
}

// fillAll pads the logs round-robin, so that the broker can write them in parallel.
func fillAll(logs map[format.TP]*Log, to func(format.TP) int64) error {
	for short := maps.Clone(logs); len(short) > 0; {
		for at, l := range short {
			if l.Gaps {
				l.End = max(l.End, to(at)-1)
			}
			if err := l.fill(min(to(at), l.End+kafkawire.MaxFillerCount)); err != nil {
				return err
			}
			if l.End >= to(at) || l.index != nil {
				delete(short, at)
			}
		}
	}
	return nil
}

func (l *Log) appendSection(section format.Section, s *format.State) error {
	part := s.Partitions[section.TP]
	if section.Run != part.Run {
		return nil
	}
	d := partlog.Destination{LogAppendTime: l.LogAppendTime, Gaps: l.Gaps}
	for _, b := range section.Batches {
		it, from := partlog.Of(b), max(l.End, part.Start)
		w := it.Writer()
		if _, skipped := s.Skipped[format.Transaction{TP: section.TP, Producer: w.Producer, Turn: w.Turn}]; skipped || it.End() <= from || b.IsControl() {
			continue
		}
		if l.index == nil && it.Base >= from && it.End() <= part.End && l.last.keepsAll(it) {
			if flat, whole := it.Flattened(noTopic, d); whole {
				if err := l.put(flat); err != nil {
					return err
				}
				continue
			}
		}
		err := it.Runs(from, part.End, d, func(base int64, records []kafkawire.Record) error { return l.putRecords(base, b.Codec(), records) })
		if err != nil {
			return fmt.Errorf("restore the records at offset %d: %w", it.Base, err)
		}
	}
	return nil
}

func (l *Log) putRecords(base int64, codec int8, records []kafkawire.Record) error {
	if l.index != nil {
		l.End = base + int64(len(records))
		return l.index(base, records)
	}
	for offset, run := range l.last.keptBatches(base, records, l.Gaps) {
		made, err := partlog.Position{Offset: offset, Flat: true}.NewRun(noTopic, codec, run)
		if err != nil {
			return err
		}
		if err := l.put(made); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) put(it partlog.Item) error {
	if !l.Gaps {
		if err := l.fill(it.Base); err != nil {
			return err
		}
	}
	l.End = it.End()
	return l.Append(it)
}

func (l *Log) fill(to int64) error {
	for l.End < to && l.index == nil {
		it, err := partlog.Position{Offset: l.End, Flat: true}.NewFiller(noTopic, int32(min(to-l.End, kafkawire.MaxFillerCount)))
		if err != nil {
			return err
		}
		l.End = it.End()
		if err := l.Append(it); err != nil {
			return err
		}
	}
	return nil
}
