package kafkawire

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"sort"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A filler is a batch that uses up offsets without records. A broker assigns offsets in
// sequence, so a copy of a log needs fillers if the log starts above zero or has lost
// records to compaction. All records of a filler have the same key, no value and the same
// timestamp. For a compacted topic they are tombstones.
const (
	fillerKey         = "lockstep.filler"
	fillerTimestampMs = 1
	fillerMinProducer = int64(1) << 61 // the lowest producer id with which nodes write to their brokers
	// flatMinProducer is the lowest id of a producer that writes a log with transactions as plain records, in a copy or a restore.
	flatMinProducer = fillerMinProducer + 1<<60

	// MaxFillerCount is the most records of one filler. Brokers read every record once, and
	// get slower with more than about 3·10^5 in a batch.
	MaxFillerCount = 1 << 18
)

// AppendFiller appends a filler of count records to dst, with base offset 0 as from a
// producer. It appends nothing unless count is 1 to MaxFillerCount. A record costs about
// 0.1 bytes in large fillers.
func AppendFiller(dst []byte, count int32, producerID int64, epoch int16, baseSequence int32) []byte {
	return fillerShape{count: int(count), baseTimestampMs: fillerTimestampMs}.appendBatch(dst, producerID, epoch, baseSequence)
}

// fillerShape decides the bytes of a filler's records.
type fillerShape struct {
	count           int
	baseTimestampMs int64
}

func (s fillerShape) appendBatch(dst []byte, producerID int64, epoch int16, baseSequence int32) []byte {
	if s.count < 1 || s.count > MaxFillerCount {
		return dst
	}
	b := kmsg.RecordBatch{
		FirstTimestamp: s.baseTimestampMs, MaxTimestamp: fillerTimestampMs,
		ProducerID: producerID, ProducerEpoch: epoch, FirstSequence: baseSequence,
		NumRecords: int32(s.count),
	}
	if s.count < minCompressedFiller {
		b.Records = s.records()
	} else {
		b.Attributes = int16(codecZstd)
		b.Records = s.frame()
	}
	return appendNewBatch(dst, b)
}

// minCompressedFiller is the count from which fillers are compressed.
const minCompressedFiller = 8

// records returns the uncompressed records.
func (s fillerShape) records() (dst []byte) {
	var record []byte
	for i := range s.count {
		record = append(record[:0], 0) // attributes
		record = binary.AppendVarint(record, fillerTimestampMs-s.baseTimestampMs)
		record = binary.AppendVarint(record, int64(i))
		record = binary.AppendVarint(record, int64(len(fillerKey)))
		record = append(record, fillerKey...)
		record = append(record, 1, 0) // a null value, no headers
		dst = binary.AppendVarint(dst, int64(len(record)))
		dst = append(dst, record...)
	}
	return dst
}

// MayBeFiller is a cheap header-only test: a filler has timestamp 1 and one of the nodes' own producer ids.
func (b Batch) MayBeFiller() bool {
	return b.MaxTimestamp() == fillerTimestampMs && b.byNode()
}

// MayFindFiller reports whether a broker's search for this timestamp can end at a filler.
func MayFindFiller(timestampMs int64) bool {
	return timestampMs >= 0 && timestampMs <= fillerTimestampMs
}

// byNode reports whether the batch has one of the nodes' own producer ids, masked or not.
func (b Batch) byNode() bool { return b.unmaskedProducer() >= fillerMinProducer }

func (b Batch) unmaskedProducer() int64 { return max(b.ProducerID(), ^b.ProducerID()) }

// IsFiller reports whether a batch from a broker is a filler, or what the broker's cleaner
// left of one. A client's batch never is: CheckProduce refuses records with that key and
// timestamp.
func (b Batch) IsFiller() bool {
	if !b.MayBeFiller() || b.Count() < 1 {
		return false
	}
	if b.isFullGapFiller() {
		return true
	}
	found := false
	err := VisitRecords(b, DefaultMaxDecompressedBytes, func(r Record) bool {
		found = string(r.Key) == fillerKey && r.Value == nil && r.TimestampMs == fillerTimestampMs
		return false
	})
	return err == nil && found
}

// fillerKey reports whether the next key is a filler's, without reading it. It is called
// only for records with a filler's timestamp.
func (c *recordCheck) fillerKey() bool {
	const length = 2 * len(fillerKey) // as a varint, in one byte
	c.in.fill(1 + len(fillerKey))     // at the end fewer bytes may be enough
	view := c.in.buf[c.in.pos:]
	return len(view) > len(fillerKey) && int(view[0]) == length && string(view[1:1+len(fillerKey)]) == fillerKey
}

// The zstd frame of a filler is written by hand (RFC 8878). Each record differs in one
// byte, of its offset delta, from a record some power of two before it. So a block states
// three values once for all of its records: the literal length 1, the match length, and a
// match at the last distance. If the literal is the same too, 4096 records take 20 bytes.
// General compressors need a byte for each.
const (
	frameRecords = 4096 // of a block
	nearRecords  = 64   // at this distance only byte 4 of a record differs, up to record 16384
	farRecords   = 8192 // at this distance only byte 5 differs, from record 16384 on
	rawBlock     = 64 << 10
)

func (s fillerShape) encodeFrame() []byte {
	f := fillerLayout{body: s.records(), count: s.count}
	// Magic number, no content size, no checksum, and a window of 256 KiB, which has room
	// for farRecords records.
	f.out = []byte{0x28, 0xb5, 0x2f, 0xfd, 0x00, 8 << 3}
	// Offset deltas take 1 byte below record 64, 2 below 8192, and 3 above. A match starts
	// after one differing byte and ends at the next one.
	f.raw(f.at(2*nearRecords, 4))
	f.repeated(farRecords, 4, nearRecords)
	f.raw(f.at(farRecords+nearRecords, 4))
	f.repeated(2*farRecords, 4, nearRecords)
	f.raw(f.at(2*farRecords, 5))
	f.repeated(s.count, 5, farRecords)
	f.raw(len(f.body))
	f.block(0, 1, nil, 0) // an empty raw block, the last
	return f.out
}

// fillerLayout builds a zstd frame.
type fillerLayout struct {
	body  []byte
	count int
	out   []byte
	pos   int // of body; everything before it is in out
}

// at returns the position of byte i of a record in body, or the end of body if there is no
// such record.
func (f *fillerLayout) at(record, i int) int {
	if record >= f.count {
		return len(f.body)
	}
	const short = len(fillerKey) + 7 // length of a record whose offset delta takes one byte
	at := short*record + i
	at += max(record-nearRecords, 0)
	at += max(record-farRecords, 0)
	return at
}

// block appends a block header and its content. size is the header's field.
func (f *fillerLayout) block(kind, last uint32, content []byte, size int) {
	h := last | kind<<1 | uint32(size)<<3
	f.out = append(f.out, byte(h), byte(h>>8), byte(h>>16))
	f.out = append(f.out, content...)
}

// raw appends body up to a position as uncompressed blocks.
func (f *fillerLayout) raw(to int) {
	for f.pos < to {
		end := min(to, f.pos+rawBlock)
		f.block(0, 0, f.body[f.pos:end], end-f.pos)
		f.pos = end
	}
}

// repeated appends whole records up to, but not including, record until. Each is one
// literal and a match at distance back, counted in records. It starts and ends at byte i of
// a record.
func (f *fillerLayout) repeated(until, i, back int) {
	// Byte i of the last record starts no match, because the match would reach into a
	// record that does not exist.
	n := min(until, f.count) - 1 - f.record(i)
	if n < 1 {
		return
	}
	size := f.at(f.record(i)+1, i) - f.pos
	f.sequences(1, size, back*size)
	n--
	for n > 0 {
		// The first block has one record less, so that the others start where the literal
		// changes.
		k := min(n, frameRecords-f.record(i)%frameRecords)
		f.sequences(k, size, 0)
		n -= k
	}
}

// record returns the record whose byte i is at pos, or count if there is none.
func (f *fillerLayout) record(i int) int {
	return sort.Search(f.count, func(record int) bool { return f.at(record, i) >= f.pos })
}

// sequences appends a block of n sequences of size bytes: a literal, and a match at
// distance. Distance 0 repeats the last one.
func (f *fillerLayout) sequences(n, size, distance int) {
	literals := make([]byte, n)
	for i := range literals {
		literals[i] = f.body[f.pos+i*size]
	}
	kind := uint32(0) // raw literals
	if bytes.Count(literals, literals[:1]) == n {
		kind = 1
		literals = literals[:1] // one repeated literal
	}
	h := kind | 3<<2 | uint32(n)<<4
	b := append([]byte{byte(h), byte(h >> 8), byte(h >> 16)}, literals...)
	if n < 128 {
		b = append(b, byte(n))
	} else {
		b = append(b, byte(n>>8)+128, byte(n))
	}
	// An offset code c means 1<<c plus c more bits. A distance is encoded as distance+3,
	// and 1 repeats the last one.
	code := 0
	extra := 0
	if distance > 0 {
		code = bits.Len(uint(distance+3)) - 1
		extra = distance + 3 - 1<<code
	}
	const repeatModes = 0x54 // all three codes by RLE
	b = append(b, repeatModes, 1, byte(code), byte(size-1-3))
	for stream := extra | 1<<code; stream > 0; stream >>= 8 { // the highest bit ends it
		b = append(b, byte(stream))
	}
	f.block(2, 0, b, len(b))
	f.pos += n * size
}
