package kafkawire

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// FetchStream streams the body of a Fetch response (versions 4 to 12) from the broker to a client through one buffer. It patches
// only fixed-width fields, so the length is unchanged, except by IDOf.
type FetchStream struct {
	Version   int16
	SessionID int32
	// IDOf, if not nil, replaces each topic's name by its id. The version must then be 12.
	IDOf TopicIDOf
	// Visit is called for each partition, and returns the leader epoch of its batches. The partition has
	// no Records. Its Set methods work, except that the preferred read replica is always removed.
	Visit func(*FetchResponsePartition) (epoch int32)
}

// MinStreamBuffer is the smallest buffer for Pass: it fits the longest string field with its length, and an id that replaces it.
const MinStreamBuffer = math.MaxInt16 + binary.MaxVarintLen32 + TopicIDLen

// MayStream reports whether a response that begins with head can be streamed: it has no top-level error and no session id.
func MayStream(version int16, head []byte) bool {
	w := newFetchWalk(version, head)
	resp := w.responseHead()
	return version >= fetchMin && version <= LastFetchByName && w.err == nil && resp.ErrorCode == 0 && resp.SessionID == 0
}

// Pass copies a body of size bytes that MayStream has accepted, patching it for consumers. It never reads past the body, and
// flushes pending output before each read. It returns ErrMalformed or an I/O error; part of the body may have been written by
// then.
func (s FetchStream) Pass(to io.Writer, from io.Reader, size int, buf []byte) error {
	w := &window{to: to, from: from, buf: buf, left: size, flexible: s.Version >= 12}
	w.next(4)
	if s.Version >= 7 { // throttle time
		if fields := w.next(6); fields != nil { // error code, session id
			binary.BigEndian.PutUint32(fields[2:], uint32(s.SessionID))
		}
	}
	var topic streamedTopic
	for topics := w.count(); topics > 0 && w.err == nil; topics-- {
		s.topic(w, &topic)
		for partitions := w.count(); partitions > 0 && w.err == nil; partitions-- {
			s.partition(w, &topic)
		}
		w.tags()
	}
	w.tags()
	if w.left > 0 {
		w.fail("bytes after the end")
	}
	w.flush()
	if w.err != nil {
		return fmt.Errorf("pass a fetch response on: %w", w.err)
	}
	return nil
}

// streamedTopic is the topic whose partitions are passing. Its bytes are copies, because the window moves on.
type streamedTopic struct{ name, id []byte }

// topic reads the next topic's name into t.
func (s FetchStream) topic(w *window, t *streamedTopic) {
	if s.IDOf == nil {
		t.name = append(t.name[:0], w.name()...)
		return
	}

	name, size := w.peekCompactName()
	if w.err != nil {
		return
	}
	id, expected := s.IDOf(name)
	if !expected {
		w.fail("the topic was not requested")
		return
	}
	t.name = append(t.name[:0], name...)
	t.id = append(t.id[:0], id[:]...)
	w.replace(size, t.id)
}

func (s FetchStream) partition(w *window, topic *streamedTopic) {
	headLen := respLogStartOffset
	if s.Version >= 5 {
		headLen += 8
	}
	// Visit must know whether there are records, but their length follows the aborted transactions, a list that may not fit the
	// buffer. So peek at the length only if that list is empty; otherwise there are always records.
	const afterHead = 2*binary.MaxVarintLen32 + 4
	walk := newFetchWalk(s.Version, w.peek(min(headLen+afterHead, w.left)))
	p := FetchResponsePartition{Topic: topic.name, id: topic.id, head: walk.partitionHead(), coming: 1}
	if walk.err != nil {
		w.fail("partition is cut off")
		return
	}
	if walk.length(w.flexible) <= 0 {
		if s.Version >= 11 {
			walk.span(4)
		}
		p.coming = walk.length(w.flexible)
	}
	p.Partition = int32(binary.BigEndian.Uint32(p.head))
	epoch := s.Visit(&p)
	w.next(headLen)
	for aborted := w.length(); aborted > 0 && w.err == nil; aborted-- {
		w.next(minAbortedTxn)
		w.tags()
	}
	if s.Version >= 11 {
		p.preferred = w.next(4)
		p.SetPreferredReadReplica(-1)
	}
	w.records(w.length(), epoch)
	w.tags()
}

// window is the part of a message that is in memory. It keeps the first error, and returns zero values
// after it. What a method returns is valid until the next one is called.
type window struct {
	to       io.Writer
	from     io.Reader
	buf      []byte
	pos, end int // buf[:pos] is ready to be written, and buf[pos:end] follows
	left     int // bytes left in the message, from pos on
	flexible bool
	err      error
}

func (w *window) fail(what string) {
	if w.err == nil {
		w.err = fmt.Errorf("%w: %s, %d bytes before the end", ErrMalformed, what, w.left)
	}
}

func (w *window) flush() {
	if w.err == nil && w.pos > 0 {
		_, w.err = w.to.Write(w.buf[:w.pos])
		w.end = copy(w.buf, w.buf[w.pos:w.end])
		w.pos = 0
	}
}

// peek returns the next n bytes, which fit the buffer.
func (w *window) peek(n int) []byte {
	if n > w.left {
		w.fail("length out of bounds")
	}
	if w.end-w.pos < n {
		w.flush()
		if w.err == nil {
			var read int
			room := min(len(w.buf)-TopicIDLen, w.left) // the rest is for replace
			read, w.err = io.ReadAtLeast(w.from, w.buf[w.end:room], n-w.end)
			w.end += read
		}
	}
	if w.err != nil {
		return nil
	}
	return w.buf[w.pos : w.pos+n : w.pos+n]
}

// next is peek, and steps over the bytes.
func (w *window) next(n int) []byte {
	b := w.peek(n)
	w.pos += len(b)
	w.left -= len(b)
	return b
}

// replace steps over n bytes that peek has returned, and passes an id on in their place.
func (w *window) replace(n int, id []byte) {
	if w.end-n+len(id) > len(w.buf) {
		w.flush()
	}
	if w.err != nil {
		return
	}

	after := w.pos + len(id)
	w.end = after + copy(w.buf[after:], w.buf[w.pos+n:w.end])
	copy(w.buf[w.pos:], id)
	w.pos = after
	w.left -= n
}

// skip steps over any number of bytes.
func (w *window) skip(n int) {
	if n > w.left {
		w.fail("length out of bounds")
	}
	for n > 0 && w.err == nil {
		w.peek(1)
		n -= len(w.next(min(n, w.end-w.pos)))
	}
}

// decode consumes one field of at most `most` bytes, which read parses.
func (w *window) decode(most int, read func(reader) (value, size int, err error)) int {
	value, size, err := read(reader{buf: w.peek(min(most, w.left))})
	if err != nil {
		w.fail("number is cut off or too long")
		return 0
	}
	w.next(size)
	return value
}

func (w *window) uvarint() int {
	return w.decode(binary.MaxVarintLen32, func(r reader) (int, int, error) { v := r.uvarint(); return int(v), r.pos, r.err })
}

// length is that of an array or of bytes; null is −1.
func (w *window) length() int {
	if w.flexible {
		return w.uvarint() - 1
	}
	n := w.decode(4, func(r reader) (int, int, error) { v := r.int32(); return int(v), r.pos, r.err })
	if n < -1 {
		w.fail("length out of bounds")
	}
	return n
}

func (w *window) count() int {
	n := w.length()
	if n < 0 {
		w.fail("array is null")
	}
	return n
}

func (w *window) name() []byte {
	n := -1
	if w.flexible {
		n = w.length()
	} else if b := w.next(2); b != nil {
		n = int(int16(binary.BigEndian.Uint16(b)))
	}
	if n < 0 || n > math.MaxInt16 {
		w.fail("name is null or too long")
		return nil
	}
	return w.next(n)
}

// peekCompactName returns the next name of a flexible version, and its size together with its length.
func (w *window) peekCompactName() (name []byte, size int) {
	r := reader{buf: w.peek(min(binary.MaxVarintLen32, w.left))}
	n := int(r.uvarint()) - 1
	if r.err != nil || n < 0 || n > math.MaxInt16 {
		w.fail("name is null or too long")
		return nil, 0
	}

	field := w.peek(r.pos + n)
	if w.err != nil {
		return nil, 0
	}
	return field[r.pos:], len(field)
}

// tags hides tagged fields, which name the broker's own id and epochs. They cannot be removed, so they
// get numbers that no client knows.
func (w *window) tags() {
	const unknownTags = 0x40
	if !w.flexible {
		return
	}
	for n := w.uvarint(); n > 0 && w.err == nil; n-- {
		if tag := w.peek(1); tag != nil && tag[0] < unknownTags {
			tag[0] |= unknownTags
		}
		w.uvarint()
		w.skip(w.uvarint())
	}
}

// records passes on n bytes of record batches, patched as by ShowBatches and SetEpochs.
func (w *window) records(n int, epoch int32) {
	for n > 0 && w.err == nil {
		header := w.peek(min(n, BatchHeaderLen))
		setEpoch(header, epoch)
		size := batchSize(header, n)
		if size > 0 {
			showAppendTime(header, size)
		} else {
			size = n
		}
		w.skip(size)
		n -= size
	}
}
