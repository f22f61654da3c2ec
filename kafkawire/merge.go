package kafkawire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sync"
)

// A broker's cost is per batch, and a Produce request carries one batch per partition. So the leader merges the small batches of
// many producers (the "parts") into one batch without a producer id.

const (
	// MaxMergedBytes limits a merged batch, also when it is decompressed.
	MaxMergedBytes = 256 << 10

	// maxMergeSpanMs is how far apart the timestamps of parts may be. Some consumers cannot
	// hold a large timestamp delta, and one producer's wrong clock must not harm the others.
	maxMergeSpanMs = 12 * 60 * 60 * 1000

	// recordGrowth is the most bytes that a record gains when its deltas and length are re-encoded.
	recordGrowth = 4 + 2 + 1
	// mergedOverhead is the header of a batch and the frame of a codec.
	mergedOverhead = BatchHeaderLen + 64
)

// largestPart is, per codec, the largest decompressed size of a batch that is merged. Above it, re-encoding the records costs
// more than the three brokers save.
var largestPart = [...]int64{codecNone: 120 << 10, codecGzip: 8 << 10, codecSnappy: 32 << 10, codecLZ4: 32 << 10, codecZstd: 8 << 10}

// Part is a checked batch that may become part of a merged batch. If only Batch is set, it is never merged.
type Part struct {
	Batch Batch

	size int32 // upper bound of its bytes in a merged batch, with its Sender; 0 if it is never merged
	room int32 // the topic's size limit for a merged batch
}

// Part wraps a batch whose records decompress to recordBytes. Batches with LogAppendTime or without timestamps are never merged,
// because consumers and retention read those properties from the batch header.
func (lim *Limits) Part(b Batch, recordBytes int64) Part {
	codec := b.Codec()
	if b.Attributes() != int16(codec) || codec > codecZstd || recordBytes > largestPart[codec] ||
		b.BaseTimestamp() < 0 || b.MaxTimestamp() < 0 || inflateMemory(codec, b[BatchHeaderLen:]) > 0 {
		return Part{Batch: b}
	}
	size := SenderLen + recordBytes + recordGrowth*int64(b.Count())
	size += size/256 + 1 // what cannot be compressed gets a little larger
	room := min(lim.MaxMergedBytes, MaxMergedBytes)
	if 2*size+mergedOverhead > int64(room) {
		return Part{Batch: b}
	}
	return Part{Batch: b, size: int32(size), room: int32(room)}
}

// Merges reports whether the part may be merged at all.
func (p *Part) Merges() bool { return p.size > 0 }

// Size returns the most bytes that the part needs, alone or merged.
func (p *Part) Size() int { return max(len(p.Batch), int(p.size)) }

// Plan decides which consecutive batches are merged into one. The zero value is empty.
type Plan struct {
	size   int32
	codec  int8
	sized  bool // of the compressed parts
	baseMs int64
}

// Suits reports whether a part's codec and timestamps are compatible with the parts added so far. Uncompressed parts are
// compatible with any codec: clients send them when compression does not help. Snappy's two framings (framing.go) cannot be
// mixed. Zstd's can, because every client reads a sized frame.
func (pl *Plan) Suits(p *Part) bool {
	codec := p.Batch.Codec()
	apart := p.Batch.BaseTimestamp() - pl.baseMs
	same := codec == pl.codec && (codec != codecSnappy || p.Batch.Sized() == pl.sized)
	return p.Merges() && (pl.size == 0 ||
		(same || codec == codecNone || pl.codec == codecNone) && max(apart, -apart) <= maxMergeSpanMs)
}

// Fits reports whether the merged batch with p added stays within both the topic's limit and `most` bytes.
func (pl *Plan) Fits(p *Part, most int) bool {
	return int(mergedOverhead+pl.size+p.size) <= min(int(p.room), most)
}

// Add adds a part that suits and fits.
func (pl *Plan) Add(p *Part) {
	if pl.size == 0 {
		pl.baseMs = p.Batch.BaseTimestamp()
	}
	pl.size += p.size
	pl.codec = max(pl.codec, p.Batch.Codec())
	pl.sized = pl.sized || p.Batch.Sized()
}

// scratch holds records while they are merged. An idle node keeps none.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// AppendMerged appends one batch without a producer id to dst. It has the records of one Plan's parts, in order, with their codec
// and framing. It compresses at the default level, because a high one would delay the Raft group's other commands. After an error
// dst is returned unchanged.
func AppendMerged(dst []byte, parts []*Part) ([]byte, error) {
	codec := int8(codecNone)
	sized := false
	for _, p := range parts {
		codec = max(codec, p.Batch.Codec())
		sized = sized || p.Batch.Sized()
	}
	w := newRecordWriter(append(dst, make([]byte, BatchHeaderLen)...), parts[0].Batch.BaseTimestamp())
	out := w.out
	if codec != codecNone {
		plain := scratch.Get().(*[]byte)
		defer func() { *plain = w.out; scratch.Put(plain) }()
		w.out = (*plain)[:0]
	}
	if err := w.copyParts(parts); err != nil {
		return dst, err
	}
	if codec == codecNone {
		out = w.out
	} else {
		var err error
		if out, err = appendFramed(out, codec, sized, w.out); err != nil {
			return dst, fmt.Errorf("compress merged records: %w", err)
		}
	}
	merged := Batch(out[len(dst):])
	w.writeHeader(merged, codec)
	merged.SetCertainMark(!slices.ContainsFunc(parts, func(p *Part) bool { return !p.Batch.hasCertainMark() }))
	return out, nil
}

func (w *recordWriter) copyParts(parts []*Part) error {
	inflated := scratch.Get().(*[]byte)
	defer scratch.Put(inflated)
	for i, p := range parts {
		records, err := plainRecords(p.Batch, int64(p.size), inflated)
		if err == nil {
			records, err = w.copy(records, p.Batch.Count(), p.Batch.BaseTimestamp(), true)
		}
		if err == nil && len(records) > 0 {
			err = errRecordLength
		}
		if err != nil {
			return fmt.Errorf("merge part %d: %w: %w", i, ErrMalformed, err)
		}
	}
	return nil
}

// Stretch is a run of consecutive records in a merged batch, which Keep keeps or drops together.
type Stretch struct {
	Count int32
	Keep  bool
}

// Keep rebuilds a merged batch with only some of its records (at least one), in the same codec and framing. Every node must
// compute identical bytes, so the output is part of the Raft log format. A compression library's output may change between
// releases, so the records are written as the codec's uncompressed ("stored") blocks.
func Keep(b Batch, stretches []Stretch) (Batch, error) {
	if !b.ChecksumOK() {
		return nil, fmt.Errorf("%w: the checksum of a merged batch does not match", ErrMalformed)
	}
	records, err := plainRecords(b, MaxMergedBytes, new([]byte))
	w := newRecordWriter(make([]byte, 0, len(records)), b.BaseTimestamp())
	for i := 0; i < len(stretches) && err == nil; i++ {
		records, err = w.copy(records, stretches[i].Count, b.BaseTimestamp(), stretches[i].Keep)
	}
	if err == nil && (len(records) > 0 || w.count == 0) {
		err = errRecordLength
	}
	if err != nil {
		return nil, fmt.Errorf("take parts out of a merged batch: %w: %w", ErrMalformed, err)
	}
	out := appendStored(make([]byte, BatchHeaderLen, mergedOverhead+len(w.out)+len(w.out)/256), b.Codec(), w.out)
	if b.Sized() {
		out = makeSized(out, BatchHeaderLen, b.Codec(), len(w.out))
	}
	w.writeHeader(out, b.Codec())
	return out, nil
}

// plainRecords returns the records of a batch, up to most bytes. It decompresses into mem.
func plainRecords(b Batch, most int64, mem *[]byte) ([]byte, error) {
	body := b[BatchHeaderLen:]
	if b.Codec() == codecNone {
		return body, nil
	}
	if inflateMemory(b.Codec(), body) > 0 {
		return nil, errInflateBound
	}
	r, release, err := openInflater(b.Codec(), body)
	if err != nil {
		return nil, err
	}
	defer release()
	buf := bytes.NewBuffer((*mem)[:0])
	n, err := buf.ReadFrom(io.LimitReader(r, most+1))
	*mem = buf.Bytes()
	if err == nil && n > most {
		err = errInflateBound
	}
	return *mem, err
}

// recordWriter writes records with the deltas of a new batch.
type recordWriter struct {
	out           []byte
	count         int64
	baseMs, maxMs int64
}

func newRecordWriter(out []byte, baseMs int64) recordWriter {
	return recordWriter{out: out, baseMs: baseMs, maxMs: -1}
}

// copy writes the first n records, or skips them, and returns what follows. It reads only their
// lengths and deltas.
func (w *recordWriter) copy(records []byte, n int32, baseMs int64, keep bool) (rest []byte, err error) {
	for range n {
		var record []byte
		if record, records, err = nextRecord(records); err != nil {
			return nil, err
		}
		if !keep {
			continue
		}
		r, err := readRecordHead(record)
		if err != nil {
			return nil, err
		}
		timestampMs := baseMs + r.timeDelta
		r.timeDelta = timestampMs - w.baseMs
		r.offsetDelta = w.count
		w.out = r.appendTo(w.out)
		w.maxMs = max(w.maxMs, timestampMs)
		w.count++
	}
	return records, nil
}

// writeHeader fills in the header of b, which is zero and is followed by the records.
func (w *recordWriter) writeHeader(b []byte, codec int8) {
	be := binary.BigEndian
	none := identity(-1, -1, -1)
	be.PutUint32(b[offLength:], uint32(len(b)-batchPrefixLen))
	be.PutUint32(b[offLeaderEpoch:], math.MaxUint32)
	b[offMagic] = 2
	be.PutUint16(b[offAttributes:], uint16(codec))
	be.PutUint32(b[offLastOffsetDelta:], uint32(w.count-1))
	be.PutUint64(b[offBaseTimestamp:], uint64(w.baseMs))
	be.PutUint64(b[offMaxTimestamp:], uint64(w.maxMs))
	copy(b[offProducerID:], none[:])
	be.PutUint32(b[offCount:], uint32(w.count))
	be.PutUint32(b[offCRC:], crc32.Checksum(b[offAttributes:], castagnoli))
}

// IsMerged reports whether a batch has the header that AppendMerged writes.
func (b Batch) IsMerged() bool {
	return uint16(b.Attributes()) <= codecZstd && b.ProducerID() == -1 && b.Count() > 0 && b.LastOffsetDelta() == b.Count()-1
}

// SenderLen is the length of an encoded Sender: the last fields of a batch header.
const SenderLen = BatchHeaderLen - offProducerID

// Sender is a batch's producer and sequence range.
type Sender struct {
	ID       int64 // -1 if the producer is not idempotent
	Epoch    int16
	Sequence int32
	Count    int32
}

// Sender reads the batch's sender.
func (b Batch) Sender() Sender { return ReadSender(b[offProducerID:]) }

// AppendSender appends the bytes of the batch's sender.
func (b Batch) AppendSender(dst []byte) []byte {
	return append(dst, b[offProducerID:BatchHeaderLen]...)
}

// ReadSender reads the first SenderLen bytes.
func ReadSender(b []byte) Sender {
	be := binary.BigEndian
	return Sender{ID: int64(be.Uint64(b)), Epoch: int16(be.Uint16(b[offProducerEpoch-offProducerID:])),
		Sequence: int32(be.Uint32(b[offBaseSequence-offProducerID:])), Count: int32(be.Uint32(b[offCount-offProducerID:]))}
}
