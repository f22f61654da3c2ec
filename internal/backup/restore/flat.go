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

const noTopic = foreigntopics.RestoreWriter

// Log is a partition that is being restored. It gets what a consumer with read_committed would, as plain records, and fillers
// for all other offsets.
type Log struct {
	At            int64 // its current log end offset
	LogAppendTime bool  // its topic's message.timestamp.type
	// Gaps says that Append takes a batch above the log's end. Only the last offset then needs a filler.
	Gaps bool
	// Append receives the batches in offset order.
	Append func(partlog.Item) error

	last *lastRecords // for --compact; nil keeps all records
	// note, if set, receives the records instead of Append, and no fillers are made.
	note func(base int64, records []kafkawire.Record) error
}

// needs returns the topics for which an object has batches of the current run, above the offsets that from gives.
func needs(o *format.Object, s *format.State, from func(format.Place) int64) map[uint64]bool {
	needed := make(map[uint64]bool)
	for _, e := range o.Partitions.Set {
		if at, known := s.Partitions[e.Key]; known && e.Value.Run == at.Run && e.Value.Stored > from(e.Key) {
			needed[e.Key.Topic] = true
		}
	}
	return needed
}

// Replay appends to logs up to the restore point that ends chain, whose state is s, and then adds skip empty offsets. read
// reports progress in bytes, possibly from several goroutines. A topic's bytes count with its partition 0.
func Replay(ctx context.Context, a *archive.Archive, chain []archive.Point, s *format.State, logs map[format.Place]*Log, skip int64, read func(bytes int64)) error {
	from, restored := make(map[format.Place]int64, len(logs)), make(map[uint64]bool)
	for at, l := range logs {
		from[at] = max(l.At, s.Partitions[at].Start)
		restored[at.Topic] = true
	}
	done := func(f format.Frame) {
		if l := logs[format.Place{Topic: f.Topic}]; l != nil && l.last == nil { // --compact counts written bytes instead
			read(f.Bytes)
		}
	}
	wanted := func(o *format.Object) func(uint64) bool {
		all := needs(o, s, func(at format.Place) int64 { return s.Partitions[at].Start })
		left := needs(o, s, func(at format.Place) int64 {
			if offset, written := from[at]; written {
				return offset
			}
			return math.MaxInt64
		})
		for _, f := range o.Frames {
			if restored[f.Topic] && all[f.Topic] && !left[f.Topic] { // already written by an earlier attempt, or of other partitions
				done(f)
			}
		}
		return func(topic uint64) bool { return restored[topic] && left[topic] }
	}
	if err := fillAll(logs, func(at format.Place) int64 { return s.Partitions[at].Start }); err != nil {
		return err
	}
	for f, err := range a.Frames(ctx, chain, wanted) {
		for i := 0; err == nil && i < len(f.Sections); i++ {
			if section := f.Sections[i]; logs[section.Place] != nil {
				err = logs[section.Place].take(section, s)
			}
		}
		if err != nil {
			return err
		}
		done(f.Frame)
	}
	return fillAll(logs, func(at format.Place) int64 { return s.Partitions[at].End + skip })
}

// fillAll pads the logs round-robin, so that the broker can write them in parallel.
func fillAll(logs map[format.Place]*Log, to func(format.Place) int64) error {
	for short := maps.Clone(logs); len(short) > 0; {
		for at, l := range short {
			if l.Gaps {
				l.At = max(l.At, to(at)-1)
			}
			if err := l.fill(min(to(at), l.At+kafkawire.MaxFillerCount)); err != nil {
				return err
			}
			if l.At >= to(at) || l.note != nil {
				delete(short, at)
			}
		}
	}
	return nil
}

func (l *Log) take(section format.Section, s *format.State) error {
	part := s.Partitions[section.Place]
	if section.Run != part.Run {
		return nil
	}
	d := partlog.Destination{LogAppendTime: l.LogAppendTime, Gaps: l.Gaps}
	for _, b := range section.Batches {
		it, from := partlog.Of(b), max(l.At, part.Start)
		w := it.Writer()
		if _, skipped := s.Skipped[format.Transaction{Place: section.Place, Producer: w.Producer, Turn: w.Turn}]; skipped || it.End() <= from || b.IsControl() {
			continue
		}
		if l.note == nil && it.Base >= from && it.End() <= part.End && l.last.keepsAll(it) {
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
	if l.note != nil {
		l.At = base + int64(len(records))
		return l.note(base, records)
	}
	for offset, run := range l.last.runs(base, records, l.Gaps) {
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
	l.At = it.End()
	return l.Append(it)
}

func (l *Log) fill(to int64) error {
	for l.At < to && l.note == nil {
		it, err := partlog.Position{Offset: l.At, Flat: true}.NewFiller(noTopic, int32(min(to-l.At, kafkawire.MaxFillerCount)))
		if err != nil {
			return err
		}
		l.At = it.End()
		if err := l.Append(it); err != nil {
			return err
		}
	}
	return nil
}
