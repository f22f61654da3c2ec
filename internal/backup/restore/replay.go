package restore

import (
	"context"
	"encoding/binary"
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
	// AllowGaps means that Append accepts a batch beyond the log end offset. Only an empty last offset then needs a filler.
	AllowGaps bool
	// Append receives the batches in offset order.
	Append func(partlog.Item) error

	lastRecords *lastRecords // for --compact; nil keeps all records
	// index, if set, receives the records instead of Append, and no fillers are written.
	index func(base int64, records []kafkawire.Record) error
}

// Replay appends the records of the sources to logs, and then adds their empty offsets. s has the logs' final start and end
// offsets. It reports progress in bytes to onRead, possibly from several goroutines. A topic's bytes are reported only if logs has
// its partition 0.
func Replay(ctx context.Context, a *archive.Archive, sources []archive.Source, s *format.State, logs map[format.TP]*Log, onRead func(bytes int64)) error {
	if err := fillAll(logs, func(at format.TP) int64 { return s.Partitions[at].Start }); err != nil {
		return err
	}
	for _, src := range sources {
		if err := replaySource(ctx, a, src, logs, onRead); err != nil {
			return err
		}
	}
	return fillAll(logs, func(at format.TP) int64 { return s.Partitions[at].End })
}

func replaySource(ctx context.Context, a *archive.Archive, src archive.Source, logs map[format.TP]*Log, onRead func(bytes int64)) error {
	resumeAt := make(map[format.TP]int64, len(logs))
	hasLogs := make(map[uint64]bool)
	for at, l := range logs {
		resumeAt[at] = l.End
		hasLogs[at.Topic] = true
	}
	reportProgress := func(f format.Frame) {
		if l := logs[src.Target(format.TP{Topic: f.Topic})]; l != nil && l.lastRecords == nil { // --compact counts written bytes instead
			onRead(f.PlainBytes)
		}
	}
	newFilter := func(o *format.Object) func(uint64) bool {
		inRestore := src.NeededTopics(o, nil)
		unwritten := src.NeededTopics(o, func(at format.TP) int64 {
			if offset, hasLog := resumeAt[at]; hasLog {
				return offset
			}
			return math.MaxInt64
		})
		for _, f := range o.Frames {
			if hasLogs[src.TargetTopic(f.Topic)] && inRestore[f.Topic] && !unwritten[f.Topic] { // already written, or only for partitions that are not in logs
				reportProgress(f)
			}
		}
		return func(topic uint64) bool { return unwritten[topic] }
	}

	for f, err := range a.Frames(ctx, src.Chain, newFilter) {
		for i := 0; err == nil && i < len(f.Sections); i++ {
			section := f.Sections[i]
			if run, wanted := src.Run(section.TP, section.Run); wanted && logs[src.Target(section.TP)] != nil {
				err = logs[src.Target(section.TP)].appendSection(section, run)
			}
		}
		if err != nil {
			return err
		}
		reportProgress(f.Frame)
	}
	return nil
}

// fillAll pads the logs round-robin, so that the broker can write them in parallel.
func fillAll(logs map[format.TP]*Log, to func(format.TP) int64) error {
	for unfilled := maps.Clone(logs); len(unfilled) > 0; {
		for at, l := range unfilled {
			if l.AllowGaps {
				l.End = max(l.End, to(at)-1)
			}
			if err := l.fill(min(to(at), l.End+kafkawire.MaxFillerCount)); err != nil {
				return err
			}
			if l.End >= to(at) || l.index != nil {
				delete(unfilled, at)
			}
		}
	}
	return nil
}

func (l *Log) appendSection(section format.Section, run archive.Run) error {
	d := partlog.Destination{LogAppendTime: l.LogAppendTime, Gaps: l.AllowGaps}
	end := run.End + run.Shift
	for _, b := range section.Batches {
		w := partlog.Of(b).Writer()
		if run.Omits(format.Transaction{TP: section.TP, Producer: w.Producer, Turn: w.Turn}, b.BaseOffset()) {
			continue
		}

		binary.BigEndian.PutUint64(b, uint64(b.BaseOffset()+run.Shift)) // the checksum does not cover the base offset
		it := partlog.Of(b)
		from := max(l.End, run.Start+run.Shift)
		if it.End() <= from || it.Base >= end || b.IsControl() {
			continue
		}
		if l.index == nil && it.Base >= from && it.End() <= end && l.lastRecords.keepsAll(it) {
			if plain, ok := it.Flattened(noTopic, d); ok {
				if err := l.put(plain); err != nil {
					return err
				}
				continue
			}
		}
		err := it.Runs(from, end, d, func(base int64, records []kafkawire.Record) error { return l.putRecords(base, b.Codec(), records) })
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
	for offset, run := range l.lastRecords.keptBatches(base, records, l.AllowGaps) {
		batch, err := partlog.Position{Offset: offset, Flat: true}.NewRun(noTopic, codec, run)
		if err != nil {
			return err
		}
		if err := l.put(batch); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) put(it partlog.Item) error {
	if !l.AllowGaps {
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
