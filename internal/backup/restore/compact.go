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
	// maxKeys bounds the node's memory. Each takes up to 100 bytes.
	maxKeys = 20_000_000
	// recordBytes is about what a record takes besides its payload.
	recordBytes = 8
	// offsetGapBytes is the cost of an offset gap: a filler, and the header of the next batch.
	offsetGapBytes = 2*kafkawire.BatchHeaderLen + 2*recordBytes
)

var errTooManyKeys = fmt.Errorf("--compact takes at most %d keys at once: restore the compacted topics one by one with --topic, or without --compact", maxKeys)

// lastRecords knows the last record of each key of a partition. A nil one keeps all records.
type lastRecords struct {
	byKey      map[[16]byte]lastRecord
	bytes      int64 // of the records that stay, uncompressed
	superseded int64 // the number of records that are dropped
}

type lastRecord struct{ offset, bytes int64 }

func hashOf(key []byte) [16]byte {
	sum := sha256.Sum256(key)
	return [16]byte(sum[:16])
}

// note takes consecutive records, in the order of the log.
func (l *lastRecords) note(base int64, records []kafkawire.Record) {
	for i, r := range records {
		now := lastRecord{base + int64(i), int64(len(r.Payload) + recordBytes)}
		l.bytes += now.bytes
		if r.Key == nil {
			continue
		}
		key := hashOf(r.Key)
		if was, known := l.byKey[key]; known {
			l.bytes, l.superseded = l.bytes-was.bytes, l.superseded+1
		}
		l.byKey[key] = now
	}
}

// keeps drops a record only if a later one with its key was seen.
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

// runs yields the records that stay, with the first one's offset: all at once with gaps, otherwise each sequence of consecutive ones.
func (l *lastRecords) runs(base int64, records []kafkawire.Record, gaps bool) iter.Seq2[int64, []kafkawire.Record] {
	offsetOf := func(r kafkawire.Record) int64 { return base + int64(r.OffsetDelta-records[0].OffsetDelta) }

	return func(yield func(int64, []kafkawire.Record) bool) {
		var run []kafkawire.Record
		for i, r := range records {
			stays := l.keeps(offsetOf(r), r)
			if stays {
				run = append(run, r)
			}

			if len(run) > 0 && (i == len(records)-1 || !stays && !gaps) {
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
	return &Log{note: func(base int64, records []kafkawire.Record) error {
		had := len(l.byKey)
		l.note(base, records)
		*keys += len(l.byKey) - had
		if *keys > maxKeys {
			return errTooManyKeys
		}
		return nil
	}}
}

// findLast finds each key's last record in the topics with Compact set. It always reads from the log start, so that a resumed
// restore keeps the same records.
func findLast(ctx context.Context, a *archive.Archive, chain []archive.Point, s *format.State, topics []Topic) (map[format.Place]*lastRecords, error) {
	last, logs, keys := make(map[format.Place]*lastRecords), make(map[format.Place]*Log), 0
	for _, t := range topics {
		for n := int32(0); t.Compact && n < t.Partitions; n++ {
			at := format.Place{Topic: t.ID, Partition: n}
			last[at] = new(lastRecords)
			logs[at] = last[at].indexingLog(&keys)
		}
	}
	if len(logs) == 0 {
		return last, nil
	}
	return last, Replay(ctx, a, chain, s, logs, 0, func(int64) {})
}

// compact sets Compact on the topics that --compact applies to, and estimates their size after compaction.
func (p *Plan) compact(ctx context.Context, a *archive.Archive, chain []archive.Point, s *format.State, here Setting) error {
	for i := range p.Topics {
		t := &p.Topics[i]
		compacted := strings.Contains(cmp.Or(t.Config[kafkaconfig.CleanupPolicy], here.Defaults[kafkaconfig.CleanupPolicy]), "compact")
		if t.Compact = compacted && p.Request.Compact; compacted && !t.Compact {
			p.Compactable += t.Bytes
		}
	}
	last, err := findLast(ctx, a, chain, s, p.Topics)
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
			l := last[format.Place{Topic: t.ID, Partition: n}]
			bytes, offsetGaps = bytes+l.bytes, offsetGaps+min(l.superseded, int64(len(l.byKey)))
		}
		bytes = min(bytes, t.Bytes) + offsetGaps*offsetGapBytes
		p.Bytes += bytes - t.Bytes
		t.Batches = int64(float64(t.Batches)*float64(bytes)/float64(max(1, t.Bytes))) + offsetGaps
		t.Bytes, t.Superseded, t.Expired = bytes, max(0, t.Bytes-bytes), min(t.Expired, bytes)
		superseded += t.Superseded
	}
	if superseded > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("--compact leaves out about %s of superseded records", progress.Bytes(superseded)))
	}
	return nil
}
