package segment

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"sort"

	"lockstep/kafkawire"
)

// The lengths of the indexes' entries. Offsets in them are relative to the segment's base offset.
const (
	indexEntryLen     = 8  // a batch's last offset, and its position
	timeIndexEntryLen = 12 // the highest timestamp so far, and the last offset of its batch
)

// Each segment costs the broker a descriptor and two mappings, so segment.ms does not end a segment that is too small.
const (
	freeTimeRolls     = 32       // this many segments may be of any size, unless the log is only compacted
	minTimeRollBytes  = 1 << 20  // the others
	minCompactedBytes = 16 << 20 // retention frees nothing there, and the peer's cleaner has merged its segments too
)

// Limits are the topic configs that shape segments.
type Limits struct {
	Bytes         int64 // segment.bytes
	Ms            int64 // segment.ms
	IndexBytes    int64 // segment.index.bytes
	IndexInterval int64 // index.interval.bytes
	OnlyCompacted bool  // cleanup.policy is compact, without delete
}

// Extent says what a segment holds.
type Extent struct {
	Base, End    int64 // the offset in its name, and the one after its last batch; equal if it is empty
	Size, LastAt int64 // its length, and the position of its last batch
}

// marks is what a Builder remembers of its batches.
type marks struct {
	Number         int64 // of segments before this one
	IndexedAt      int64 // the position in the last index entry
	FirstTimestamp int64 // -1: none
	MaxTimestamp   int64 // likewise
	MaxAt          int64 // the last offset of the first batch with MaxTimestamp
}

// Builder is told the batches of a segment, and makes the files that go with its .log file. With them a broker loads the
// segment without reading it. It is not safe for concurrent use.
type Builder struct {
	Extent
	limits    Limits
	marks     marks
	producers producers

	index, timeIndex, txnIndex []byte
}

// NewBuilder begins the first segment of a log.
func NewBuilder(base int64, limits Limits) *Builder {
	return &Builder{Extent: Extent{Base: base, End: base}, limits: limits, producers: newProducers(),
		marks: marks{FirstTimestamp: -1, MaxTimestamp: -1}}
}

// Next begins the following segment, which takes over the producers. Do not use b afterwards.
func (b *Builder) Next(base int64) *Builder {
	next := NewBuilder(base, b.limits)
	next.producers, next.marks.Number = b.producers, b.marks.Number+1
	return next
}

// Fits reports whether a batch belongs in this segment rather than in a new one.
func (b *Builder) Fits(header kafkawire.Batch) bool {
	switch {
	case !b.reaches(header):
		return false
	case b.Size == 0:
		return true
	}

	// The time index gets one more entry when the segment ends.
	indexBytes := max(len(b.index)+indexEntryLen, len(b.timeIndex)+2*timeIndexEntryLen)
	return b.Size+sizeOf(header) <= b.limits.Bytes && int64(indexBytes) <= b.limits.IndexBytes && !b.tooOldFor(header)
}

// reaches reports whether an index can name the batch.
func (b *Builder) reaches(header kafkawire.Batch) bool {
	return LastOffset(header)-b.Base <= math.MaxInt32 && b.Size+sizeOf(header) <= math.MaxInt32
}

func (b *Builder) tooOldFor(header kafkawire.Batch) bool {
	switch {
	case b.marks.FirstTimestamp < 0 || header.MaxTimestamp()-b.marks.FirstTimestamp <= b.limits.Ms:
		return false
	case b.limits.OnlyCompacted:
		return b.Size >= minCompactedBytes
	}
	return b.marks.Number < freeTimeRolls || b.Size >= minTimeRollBytes
}

// Add notes the segment's next batch. It returns ErrInvalid, and changes nothing, if a broker could not recover a log with it.
func (b *Builder) Add(header kafkawire.Batch, body []byte) error {
	if err := checkBatch(header, body); err != nil {
		return err
	}
	if header.BaseOffset() < b.End || !b.reaches(header) {
		return invalid(header, "is outside the offsets that its segment has left")
	}

	aborted, err := b.producers.add(header, body)
	if err != nil {
		return err
	}
	if aborted != nil {
		b.txnIndex = appendFields(b.txnIndex, aborted)
	}

	last := LastOffset(header)
	if header.MaxTimestamp() > b.marks.MaxTimestamp {
		b.marks.MaxTimestamp, b.marks.MaxAt = header.MaxTimestamp(), last
	}
	if b.marks.FirstTimestamp < 0 && !header.MayBeFiller() {
		b.marks.FirstTimestamp = header.MaxTimestamp()
	}

	if b.Size-b.marks.IndexedAt > b.limits.IndexInterval {
		b.index = binary.BigEndian.AppendUint32(b.index, uint32(last-b.Base))
		b.index = binary.BigEndian.AppendUint32(b.index, uint32(b.Size))
		b.timeIndex = b.withMaxTimestamp(b.timeIndex)
		b.marks.IndexedAt = b.Size
	}

	b.End, b.LastAt = last+1, b.Size
	b.Size += sizeOf(header)
	return nil
}

// withMaxTimestamp returns a time index that ends with the highest timestamp. A broker reads that for retention and lookups.
func (b *Builder) withMaxTimestamp(timeIndex []byte) []byte {
	indexed := int64(-1)
	if len(timeIndex) > 0 {
		indexed = int64(binary.BigEndian.Uint64(timeIndex[len(timeIndex)-timeIndexEntryLen:]))
	}
	if b.marks.MaxTimestamp <= indexed {
		return timeIndex
	}

	timeIndex = binary.BigEndian.AppendUint64(timeIndex, uint64(b.marks.MaxTimestamp))
	return binary.BigEndian.AppendUint32(timeIndex, uint32(b.marks.MaxAt-b.Base))
}

// Recover adds the batches that a .log file of this size has beyond b.Size, up to the first invalid one.
func (b *Builder) Recover(file io.ReaderAt, size int64) (err error) {
	var raw []byte
	s := NewScanner(file, b.Size, size)
	for err == nil && s.Next() && s.Size >= kafkawire.BatchHeaderLen {
		raw, err = s.AppendBatch(raw[:0])
		if err == nil {
			err = b.Add(s.Header, raw[kafkawire.BatchHeaderLen:])
		}
	}

	if errors.Is(err, ErrInvalid) {
		return nil
	}
	return errors.Join(err, s.Err())
}

// Position returns where a scan for an offset may begin.
func (b *Builder) Position(offset int64) int64 {
	above := sort.Search(len(b.index)/indexEntryLen, func(i int) bool {
		return b.Base+int64(binary.BigEndian.Uint32(b.index[i*indexEntryLen:])) > offset
	})
	if above == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint32(b.index[above*indexEntryLen-4:]))
}

// StableOffset returns the first offset of the oldest open transaction, or else End.
func (b *Builder) StableOffset() int64 { return b.producers.stableOffset(b.End) }

// Files returns the segment's indexes and the producer snapshot that follows it, by name. They are valid until the next Add.
// next is the base offset of the next segment, or End: a broker deletes other snapshots.
//
// A broker fails if its last segment has an index above segment.index.bytes, which may have changed. So only the last entries
// that fit are kept.
func (b *Builder) Files(next int64) map[string][]byte {
	files := map[string][]byte{
		FileName(b.Base, IndexSuffix):     lastEntries(b.index, indexEntryLen, b.limits.IndexBytes),
		FileName(b.Base, TimeIndexSuffix): lastEntries(b.withMaxTimestamp(b.timeIndex), timeIndexEntryLen, b.limits.IndexBytes),
	}
	if len(b.txnIndex) > 0 {
		files[FileName(b.Base, TxnIndexSuffix)] = b.txnIndex
	}
	if b.Size > 0 {
		files[FileName(next, SnapshotSuffix)] = b.producers.snapshot()
	}
	return files
}

func lastEntries(index []byte, entryLen, maxBytes int64) []byte {
	return index[max(0, int64(len(index))-maxBytes/entryLen*entryLen):]
}
