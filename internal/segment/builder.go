package segment

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"sort"

	"lockstep/kafkawire"
)

// The sizes of index entries. Their offsets are relative to the segment's base offset.
const (
	indexEntryLen     = 8  // a batch's last offset, and its position
	timeIndexEntryLen = 12 // the highest timestamp so far, and the last offset of its batch
)

// Each segment costs the broker a file descriptor and two memory mappings, so segment.ms does not roll a segment that is too small.
const (
	maxSmallSegments  = 32       // the first segments may have any size, unless Limits.OnlyCompacted
	minTimeRollBytes  = 1 << 20  // the minimum size of later segments
	minCompactedBytes = 16 << 20 // the minimum if Limits.OnlyCompacted, where retention frees nothing and the cleaner merges segments
)

// Limits are the topic configs that decide when a segment is rolled and how it is indexed.
type Limits struct {
	Bytes         int64 // segment.bytes
	RollMs        int64 // segment.ms
	IndexBytes    int64 // segment.index.bytes
	IndexInterval int64 // index.interval.bytes
	OnlyCompacted bool  // cleanup.policy is compact, without delete
}

// Extent is the range of offsets and bytes in a segment.
type Extent struct {
	Base, End          int64 // its base offset, and the offset after its last batch; equal if it is empty
	Size, LastPosition int64 // its length, and the position of its last batch
}

// CanIndex reports whether the segment's relative offsets and positions fit into the 32 bits of an index entry. Whatever writes or
// renames a segment must check that: Kafka splits any other segment, and may later repeat the split over newer records.
func (e Extent) CanIndex() bool { return e.End-1-e.Base <= math.MaxInt32 && e.Size <= math.MaxInt32 }

// indexState is what a Builder must remember of earlier batches to index and roll a segment.
type indexState struct {
	EarlierSegments    int64 // the number of segments before this one in the log
	IndexedPosition    int64 // the position in the last index entry
	FirstTimestamp     int64 // -1: none
	MaxTimestamp       int64 // -1: none
	MaxTimestampOffset int64 // the last offset of the first batch with MaxTimestamp
}

// Builder receives the batches of a segment, and builds the indexes and the producer snapshot for its .log file. With these files
// a broker loads the segment without reading it. A Builder is not safe for concurrent use.
type Builder struct {
	Extent
	limits    Limits
	state     indexState
	producers producers

	index, timeIndex, txnIndex []byte
}

// NewBuilder begins the first segment of a log.
func NewBuilder(base int64, limits Limits) *Builder {
	return &Builder{Base: base, End: base, limits: limits, producers: newProducers(),
		state: indexState{FirstTimestamp: -1, MaxTimestamp: -1}}
}

// Next begins the following segment, which inherits the producer state. Do not use b afterwards.
func (b *Builder) Next(base int64) *Builder {
	next := NewBuilder(base, b.limits)
	next.producers = b.producers
	next.state.EarlierSegments = b.state.EarlierSegments + 1
	return next
}

// Fits reports whether a batch belongs in this segment rather than in a new one.
func (b *Builder) Fits(header kafkawire.Batch) bool {
	switch {
	case !b.canIndex(header):
		return false
	case b.Size == 0:
		return true
	}

	// The time index gets one more entry when the segment ends.
	indexBytes := max(len(b.index)+indexEntryLen, len(b.timeIndex)+2*timeIndexEntryLen)
	return b.Size+sizeOf(header) <= b.limits.Bytes && int64(indexBytes) <= b.limits.IndexBytes && !b.tooOldFor(header)
}

// canIndex reports whether the segment can still be indexed with the batch.
func (b *Builder) canIndex(header kafkawire.Batch) bool {
	return Extent{Base: b.Base, End: LastOffset(header) + 1, Size: b.Size + sizeOf(header)}.CanIndex()
}

func (b *Builder) tooOldFor(header kafkawire.Batch) bool {
	switch {
	case b.state.FirstTimestamp < 0 || header.MaxTimestamp()-b.state.FirstTimestamp <= b.limits.RollMs:
		return false
	case b.limits.OnlyCompacted:
		return b.Size >= minCompactedBytes
	}
	return b.state.EarlierSegments < maxSmallSegments || b.Size >= minTimeRollBytes
}

// Add indexes the segment's next batch. If the batch would break a broker's log recovery, it returns ErrInvalid and changes nothing.
func (b *Builder) Add(header kafkawire.Batch, body []byte) error {
	if err := checkBatch(header, body); err != nil {
		return err
	}
	if header.BaseOffset() < b.End || !b.canIndex(header) {
		return invalid(header, "is outside the remaining offset range of its segment")
	}

	aborted, err := b.producers.add(header, body)
	if err != nil {
		return err
	}
	if aborted != nil {
		b.txnIndex = appendFields(b.txnIndex, aborted)
	}

	last := LastOffset(header)
	if header.MaxTimestamp() > b.state.MaxTimestamp {
		b.state.MaxTimestamp = header.MaxTimestamp()
		b.state.MaxTimestampOffset = last
	}
	if b.state.FirstTimestamp < 0 && !header.MayBeFiller() {
		b.state.FirstTimestamp = header.MaxTimestamp()
	}

	if b.Size-b.state.IndexedPosition > b.limits.IndexInterval {
		b.index = binary.BigEndian.AppendUint32(b.index, uint32(last-b.Base))
		b.index = binary.BigEndian.AppendUint32(b.index, uint32(b.Size))
		b.timeIndex = b.withMaxTimestamp(b.timeIndex)
		b.state.IndexedPosition = b.Size
	}

	b.End = last + 1
	b.LastPosition = b.Size
	b.Size += sizeOf(header)
	return nil
}

// withMaxTimestamp returns a time index that ends with the highest timestamp. A broker reads that for retention and lookups.
func (b *Builder) withMaxTimestamp(timeIndex []byte) []byte {
	indexedTimestamp := int64(-1)
	if len(timeIndex) > 0 {
		indexedTimestamp = int64(binary.BigEndian.Uint64(timeIndex[len(timeIndex)-timeIndexEntryLen:]))
	}
	if b.state.MaxTimestamp <= indexedTimestamp {
		return timeIndex
	}

	timeIndex = binary.BigEndian.AppendUint64(timeIndex, uint64(b.state.MaxTimestamp))
	return binary.BigEndian.AppendUint32(timeIndex, uint32(b.state.MaxTimestampOffset-b.Base))
}

// Recover adds the batches that follow position b.Size in a .log file of the given size. It stops at the first invalid batch.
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

// Position returns a position in the .log file from which a scan finds the offset.
func (b *Builder) Position(offset int64) int64 {
	firstAbove := sort.Search(len(b.index)/indexEntryLen, func(i int) bool {
		return b.Base+int64(binary.BigEndian.Uint32(b.index[i*indexEntryLen:])) > offset
	})
	if firstAbove == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint32(b.index[firstAbove*indexEntryLen-4:]))
}

// StableOffset returns the last stable offset: the first offset of the oldest open transaction, or End if none is open.
func (b *Builder) StableOffset() int64 { return b.producers.stableOffset(b.End) }

// Files returns the segment's indexes and the producer snapshot that follows it, by file name. They are valid until the next Add.
// next must be the base offset of the next segment, or End, because a broker deletes snapshots at other offsets.
//
// A broker fails if an index of its last segment exceeds segment.index.bytes, which may have been lowered since the segment was
// written. Only the last entries that fit are therefore returned.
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
