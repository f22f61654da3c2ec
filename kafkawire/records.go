package kafkawire

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
)

// minRecordLen is the shortest record in bytes: one each for length,
// attributes, two deltas, key length, value length and header count.
const minRecordLen = 7

// checkRecords checks all records of b, decompressing them as a stream. If to is not nil,
// it writes them to it as they are to be stored.
func checkRecords(b Batch, lim *Limits, to *rewrite) (checked recordsFound, rejection *Rejection) {
	body := b[BatchHeaderLen:]
	c := recordCheck{lim: lim, batch: b, to: to}
	if to != nil {
		c.in.out = to.records
	}
	if b.Codec() == codecNone {
		if int64(b.Count())*minRecordLen > int64(len(body)) {
			return checked, refuse(kerr.InvalidRecord, "%d records do not fit in %d bytes", b.Count(), len(body))
		}
		c.in.buf = body
		return c.run()
	}
	bound := lim.MaxDecompressedBytes
	if bound <= 0 {
		bound = DefaultMaxDecompressedBytes
	}
	inflated, release, err := openInflater(b.Codec(), body)
	if err != nil {
		return checked, refuse(kerr.InvalidRecord, "%s records: %s", codecName(b.Codec()), err)
	}
	defer release()
	window := windows.Get().(*[inflateWindow]byte)
	defer windows.Put(window)
	c.in.src = inflated
	c.in.window = window
	c.in.left = bound
	c.in.lockBelow = bound - unlockedInflate
	return c.run()
}

// inflateWindow is how much of the decompressed records is in memory at a time.
const inflateWindow = 32 << 10

var windows = sync.Pool{New: func() any { return new([inflateWindow]byte) }}

// If a batch's records have more than unlockedInflate decompressed bytes, the rest is
// processed under largeBatchLock. So all large batches together use one processor, and
// delay only each other.
const unlockedInflate = 64 << 20

var largeBatchLock sync.Mutex // waiters are served in order

// errInflateBound is returned by a recordStream when the decompressed records exceed their
// limit.
var errInflateBound = errors.New("decompressed records exceed the limit")

// recordStream reads the bytes of a batch's records: all at once if they are uncompressed,
// otherwise through a window.
type recordStream struct {
	buf       []byte // the current window
	pos       int    // next byte of buf
	base      int64  // stream offset of buf[0]
	src       io.Reader
	window    *[inflateWindow]byte
	left      int64 // how many more bytes src may return
	lockBelow int64 // largeBatchLock is needed when left is below this
	err       error // why src ended, io.EOF at its regular end

	out       io.Writer // gets the bytes that were read; may be nil
	forwarded int       // how much of buf was written to out or replaced
	outErr    error
}

func (s *recordStream) offset() int64 { return s.base + int64(s.pos) }

// fill reads until the window has at least n unread bytes, and reports whether there are so
// many. n must be far below the window's size.
func (s *recordStream) fill(n int) bool {
	if len(s.buf)-s.pos >= n {
		return true
	}
	if s.src == nil || s.err != nil {
		return false
	}
	s.forward(s.pos)
	have := copy(s.window[:], s.buf[s.pos:])
	s.base += int64(s.pos)
	s.pos = 0
	s.forwarded = 0
	for have < n && s.err == nil {
		var got int
		got, s.err = s.read(s.window[have:])
		have += got
		s.left -= int64(got)
		if s.left < 0 {
			s.err = errInflateBound
			have = 0 // the bytes beyond the limit are not used
		}
	}
	s.buf = s.window[:have]
	return have >= n
}

func (s *recordStream) read(p []byte) (int, error) {
	defer s.lockIfLarge()()
	return s.src.Read(p)
}

// lockIfLarge takes largeBatchLock if the stream needs it, and returns the function that
// releases it.
func (s *recordStream) lockIfLarge() (end func()) {
	if s.left >= s.lockBelow {
		return func() {}
	}
	largeBatchLock.Lock()
	return largeBatchLock.Unlock
}

// forward writes the window's bytes up to a position to out.
func (s *recordStream) forward(to int) {
	if s.out != nil && to > s.forwarded {
		s.write(s.buf[s.forwarded:to])
	}
	s.forwarded = to
}

func (s *recordStream) write(b []byte) {
	if s.outErr == nil {
		defer s.lockIfLarge()() // compressing takes longer than decompressing
		_, s.outErr = s.out.Write(b)
	}
}

// skip skips n bytes, and reports whether there were so many.
func (s *recordStream) skip(n int64) bool {
	for n > 0 {
		if !s.fill(1) {
			return false
		}
		step := min(n, int64(len(s.buf)-s.pos))
		s.pos += int(step)
		n -= step
	}
	return true
}

// varint reads a zigzag varint of at most size bytes. With binary.Varint, checking small records
// takes a sixth longer.
func (s *recordStream) varint(size int) (int64, bool) {
	s.fill(size) // at the end fewer bytes may be enough
	var u uint64
	for i, c := range s.buf[s.pos:min(len(s.buf), s.pos+size)] {
		if i == 9 && c > 1 {
			return 0, false // more than 64 bits
		}
		u |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			s.pos += i + 1
			return int64(u>>1) ^ -int64(u&1), true
		}
	}
	return 0, false
}

// recordCheck checks the records of one batch.
type recordCheck struct {
	in    recordStream
	lim   *Limits
	batch Batch
	to    *rewrite // nil if the records are not rewritten

	index int32 // the current record
	end   int64 // the current record's end, as a stream offset
	found recordsFound

	bad     []BadRecord // valid records that the topic does not accept
	badCode int16       // of the first
}

// recordsFound summarises the records of a batch.
type recordsFound struct {
	bytes       int64 // decompressed
	newest      int64 // the highest timestamp, −1 if no record has one
	timesDiffer bool  // some timestamp differs from the batch's base timestamp
	mustRewrite bool  // brokers accept the records, but consumers may not: they must be rewritten
}

func (c *recordCheck) run() (recordsFound, *Rejection) {
	c.found.newest = -1
	for c.index = 0; c.index < c.batch.Count(); c.index++ {
		if rejection := c.record(); rejection != nil {
			return c.found, rejection
		}
		if c.in.outErr != nil {
			break
		}
	}
	c.index = -1
	// Reading to the end makes the decompressor check its trailer.
	if c.in.outErr == nil && c.in.fill(1) {
		return c.found, c.refuse(kerr.InvalidRecord, "bytes after the last record")
	}
	c.in.forward(c.in.pos)
	c.found.bytes = c.in.offset()
	switch err := c.in.err; {
	case c.in.outErr != nil:
		return c.found, c.to.rejection(c.in.outErr)
	case errors.Is(err, errTrailingBytes):
		c.found.mustRewrite = true
	case err != nil && !errors.Is(err, io.EOF):
		return c.found, c.fault("")
	}
	if len(c.bad) > 0 {
		return c.found, &Rejection{Code: c.badCode, Reason: c.bad[0].Reason, Records: c.bad}
	}
	return c.found, nil
}

// reject notes a record that the topic does not accept. As in Kafka the rejection names all
// of them, and producers send the others again. If a record has two faults, the later one
// is named.
func (c *recordCheck) reject(err *kerr.Error, format string, args ...any) {
	n := len(c.bad)
	if n > 0 && c.bad[n-1].Index == c.index {
		n--
	}
	if n == MaxBadRecords {
		return
	}
	if n == 0 {
		c.badCode = err.Code
	}
	c.bad = append(c.bad[:n], BadRecord{c.index, fmt.Sprintf(format, args...)})
}

func (c *recordCheck) refuse(err *kerr.Error, format string, args ...any) *Rejection {
	rejection := refuse(err, format, args...)
	if c.index >= 0 {
		rejection.Records = []BadRecord{{c.index, rejection.Reason}}
	}
	return rejection
}

// fault returns the rejection for an unreadable record. The reason is the stream's error if there is one, or else `what`.
func (c *recordCheck) fault(what string) *Rejection {
	switch err := c.in.err; {
	case errors.Is(err, errInflateBound):
		// On this error a producer splits the batch.
		c.index = -1
		return c.refuse(kerr.MessageTooLarge, "decompressed records exceed the limit")
	case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errTrailingBytes):
		return c.refuse(kerr.InvalidRecord, "%s records: %s", codecName(c.batch.Codec()), err)
	}
	return c.refuse(kerr.InvalidRecord, "%s", what)
}

// recordHead is the most bytes before a record's key: length, attributes, timestamp delta
// and offset delta.
const recordHead = 5 + 1 + 10 + 5

func (c *recordCheck) record() *Rejection {
	// The head must stay in the window while it may be rewritten, also when fillerKey reads
	// ahead. At the end fewer bytes may be enough.
	c.in.fill(recordHead + 1 + len(fillerKey))
	start := c.in.pos
	length, ok := c.varint32()
	if !ok || length < minRecordLen-1 {
		return c.fault("record length is missing or out of bounds")
	}
	if c.in.src == nil && length > int64(len(c.in.buf)-c.in.pos) {
		return c.fault("record is longer than the batch")
	}
	c.end = c.in.offset() + length
	if !c.in.skip(1) { // attributes: none is defined
		return c.fault("record is cut off")
	}
	timeDelta, ok := c.in.varint(10)
	if !ok {
		return c.fault("timestamp delta is malformed")
	}
	timestamp := c.batch.BaseTimestamp() + timeDelta
	c.timestamp(timestamp)
	offsetDelta, ok := c.varint32()
	if !ok {
		return c.fault("offset delta is malformed")
	}
	c.found.timesDiffer = c.found.timesDiffer || timeDelta != 0
	c.found.mustRewrite = c.found.mustRewrite || offsetDelta != int64(c.index)
	if timestamp == fillerTimestampMs && c.lim.AppendTimeMs == 0 && c.fillerKey() {
		return c.refuse(kerr.InvalidRecord, "the key %s with timestamp %d is reserved for offsets without a record", fillerKey, fillerTimestampMs)
	}
	if c.to != nil {
		c.rewriteHead(start, timeDelta, offsetDelta)
	}
	return c.payload()
}

func (c *recordCheck) payload() *Rejection {
	hasKey, ok := c.field(true)
	if !ok {
		return c.fault("key is malformed")
	}
	if !hasKey && c.lim.Compacted {
		c.reject(kerr.InvalidRecord, "compacted topics need a key in every record")
	}
	if _, ok := c.field(true); !ok {
		return c.fault("value is malformed")
	}
	headers, ok := c.varint32()
	if !ok || headers < 0 || headers > (c.end-c.in.offset())/2 { // each header has two lengths
		return c.fault("header count is out of bounds")
	}
	for range headers {
		if _, ok := c.field(false); !ok {
			return c.fault("header key is malformed")
		}
		if _, ok := c.field(true); !ok {
			return c.fault("header value is malformed")
		}
	}
	if c.in.offset() != c.end {
		return c.fault("record does not fill its length")
	}
	return nil
}

// varint32 reads a varint of at most 5 bytes that fits into 32 bits.
func (c *recordCheck) varint32() (int64, bool) {
	v, ok := c.in.varint(5)
	return v, ok && v == int64(int32(v))
}

// field skips bytes after their length, of which −1 means null.
func (c *recordCheck) field(nullable bool) (present, ok bool) {
	n, ok := c.varint32()
	if !ok || n < -1 || (n == -1 && !nullable) || n > c.end-c.in.offset() {
		return false, false
	}
	if n == -1 {
		return false, true
	}
	return true, c.in.skip(n)
}

// timestamp checks one record's timestamp against the topic's limits
// (LogValidator.validateTimestamp); −1 means no timestamp. If the leader sets the
// timestamps, it accepts any.
func (c *recordCheck) timestamp(ts int64) {
	switch {
	case ts == -1 || c.lim.AppendTimeMs != 0:
		return
	case c.lim.TimestampBeforeMaxMs > 0 && before(ts, c.lim.NowMs, c.lim.TimestampBeforeMaxMs):
		c.reject(kerr.InvalidTimestamp, "timestamp %d is more than %d ms before now", ts, c.lim.TimestampBeforeMaxMs)
	case c.lim.TimestampAfterMaxMs > 0 && before(c.lim.NowMs, ts, c.lim.TimestampAfterMaxMs):
		c.reject(kerr.InvalidTimestamp, "timestamp %d is more than %d ms after now", ts, c.lim.TimestampAfterMaxMs)
	}
	c.found.newest = max(c.found.newest, ts)
}

// before says whether a is more than limit before b, without an overflow.
func before(a, b, limit int64) bool { return a < b && uint64(b)-uint64(a) > uint64(limit) }
