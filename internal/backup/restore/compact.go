package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"strings"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/progress"
	"lockstep/kafkawire"
)

const (
	// maxKeys limits the memory that --compact uses. Each key takes up to 100 bytes.
	maxKeys = 20_000_000
	// recordOverhead is the approximate size of a record without its payload.
	recordOverhead = 8
	// offsetGapBytes is the disk space that an offset gap takes: a batch of placeholder records (a filler), and the next batch's header.
	offsetGapBytes = 2*kafkawire.BatchHeaderLen + 2*recordOverhead
)

var errTooManyKeys = fmt.Errorf("--compact takes at most %d keys at once: restore the compacted topics one by one with --topic, or without --compact", maxKeys)

// lastRecords indexes the last record of each key in a partition. A nil *lastRecords keeps all records.
type lastRecords struct {
	byKey           map[[16]byte]lastRecord
	bytes           int64 // uncompressed size of the records that are kept
	supersededCount int64 // the number of records that are dropped
}

type lastRecord struct{ offset, bytes int64 }

func hashOf(key []byte) [16]byte {
	sum := sha256.Sum256(key)
	return [16]byte(sum[:16])
}

// add indexes records with consecutive offsets, starting at base. Calls must be in offset order.
func (l *lastRecords) add(base int64, records []kafkawire.Record) {
	for i, r := range records {
		record := lastRecord{base + int64(i), int64(len(r.Payload) + recordOverhead)}
		l.bytes += record.bytes
		if r.Key == nil {
			continue
		}
		key := hashOf(r.Key)
		if previous, known := l.byKey[key]; known {
			l.bytes -= previous.bytes
			l.supersededCount++
		}
		l.byKey[key] = record
	}
}

// keeps reports whether a record survives compaction, which is the case unless a later record has the same key.
func (l *lastRecords) keeps(offset int64, r kafkawire.Record) bool {
	return l == nil || r.Key == nil || l.byKey[hashOf(r.Key)].offset <= offset
}

func (l *lastRecords) keepsAll(it partlog.Item) bool {
	if l == nil {
		return true
	}
	all := true
	err := kafkawire.VisitRecords(it.Batch, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
		all = l.keeps(it.Base+int64(r.OffsetDelta), r)
		return all
	})
	return all && err == nil
}

// keptBatches yields the records that are kept, with the first one's offset. If gaps are allowed, they form one batch. Otherwise
// each sequence of consecutive offsets is a batch.
func (l *lastRecords) keptBatches(base int64, records []kafkawire.Record, allowGaps bool) iter.Seq2[int64, []kafkawire.Record] {
	offsetOf := func(r kafkawire.Record) int64 { return base + int64(r.OffsetDelta-records[0].OffsetDelta) }

	return func(yield func(int64, []kafkawire.Record) bool) {
		var run []kafkawire.Record
		for i, r := range records {
			isKept := l.keeps(offsetOf(r), r)
			if isKept {
				run = append(run, r)
			}

			if len(run) > 0 && (i == len(records)-1 || !isKept && !allowGaps) {
				if !yield(offsetOf(run[0]), run) {
					return
				}
				run = nil
			}
		}
	}
}

// indexingLog returns a Log that only indexes its records in l. keys counts the keys of all partitions.
func (l *lastRecords) indexingLog(keys *int) *Log {
	l.byKey = make(map[[16]byte]lastRecord)
	return &Log{index: func(base int64, records []kafkawire.Record) error {
		keysBefore := len(l.byKey)
		l.add(base, records)
		*keys += len(l.byKey) - keysBefore
		if *keys > maxKeys {
			return errTooManyKeys
		}
		return nil
	}}
}

// findLastRecords finds each key's last record in the topics that have Compact set. It reads from the log start offset even if
// part of a topic is already restored, so that every attempt chooses the same records.
func findLastRecords(ctx context.Context, a *archive.Archive, sources []archive.Source, s *format.State, topics []Topic) (map[format.TP]*lastRecords, error) {
	last := make(map[format.TP]*lastRecords)
	logs := make(map[format.TP]*Log)
	keys := 0
	for _, t := range topics {
		for n := int32(0); t.Compact && n < t.Partitions; n++ {
			at := format.TP{Topic: t.ID, Partition: n}
			last[at] = new(lastRecords)
			logs[at] = last[at].indexingLog(&keys)
		}
	}
	if len(logs) == 0 {
		return last, nil
	}
	return last, Replay(ctx, a, sources, s, logs, func(int64) {})
}

// planCompaction sets Compact on the topics that --compact applies to, and estimates their size after compaction.
func (p *Plan) planCompaction(ctx context.Context, a *archive.Archive, sources []archive.Source, s *format.State, target Target) error {
	for i := range p.Topics {
		t := &p.Topics[i]
		compacted := strings.Contains(cmp.Or(t.Config[kafkaconfig.CleanupPolicy], target.Defaults[kafkaconfig.CleanupPolicy]), "compact")
		t.Compact = compacted && p.Request.Compact
		if compacted && !t.Compact {
			p.CompactableBytes += t.Bytes
		}
	}
	last, err := findLastRecords(ctx, a, sources, s, p.Topics)
	if err != nil {
		return err
	}
	var superseded int64
	for i := range p.Topics {
		t := &p.Topics[i]
		if !t.Compact {
			continue
		}
		var bytes, offsetGaps int64
		for n := range t.Partitions {
			l := last[format.TP{Topic: t.ID, Partition: n}]
			bytes += l.bytes
			offsetGaps += min(l.supersededCount, int64(len(l.byKey)))
		}
		bytes = min(bytes, t.Bytes) + offsetGaps*offsetGapBytes
		p.Bytes += bytes - t.Bytes
		t.Batches = int64(float64(t.Batches)*float64(bytes)/float64(max(1, t.Bytes))) + offsetGaps
		t.ExpiredBytes = min(t.ExpiredBytes, bytes)
		t.SupersededBytes = max(0, t.Bytes-bytes)
		t.Bytes = bytes
		superseded += t.SupersededBytes
	}
	if superseded > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("--compact leaves out about %s of superseded records", progress.Bytes(superseded)))
	}
	return nil
}
