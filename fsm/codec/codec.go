// Package codec writes and reads the numbers and strings that states and commands are made of.
package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
)

// ErrCorrupt is the cause of a Reader's error.
var ErrCorrupt = errors.New("corrupt group state")

// Reader reads an encoded state. It keeps the first error, and returns zero values
// after it.
type Reader struct {
	Rest []byte // what is not read yet
	Err  error
}

// Fail notes an error, unless there is one.
func (r *Reader) Fail(format string, args ...any) {
	if r.Err == nil {
		r.Err = fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrCorrupt)
	}
}

// Number reads a number that is at most limit.
func (r *Reader) Number(what string, limit uint64) uint64 { return r.number("", what, limit) }

// number takes the number's name in two parts, because joining them would allocate for every field that is read.
func (r *Reader) number(prefix, what string, limit uint64) uint64 {
	if r.Err != nil {
		return 0
	}
	v, n := Uvarint(r.Rest)
	if n <= 0 {
		r.Fail("%s%s is cut off", prefix, what)
		return 0
	}
	if v > limit {
		r.Fail("%s%s is %d, more than %d", prefix, what, v, limit)
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Int62 reads a number that can still grow without overflowing.
func (r *Reader) Int62(what string) int64 { return int64(r.Number(what, 1<<62)) }

// Int63 reads a number that fits an int64.
func (r *Reader) Int63(what string) int64 { return int64(r.Number(what, math.MaxInt64)) }

// Int31 reads a number that fits an int32.
func (r *Reader) Int31(what string) int32 { return int32(r.Number(what, math.MaxInt32)) }

// Int15 reads a number that fits an int16.
func (r *Reader) Int15(what string) int16 { return int16(r.Number(what, math.MaxInt16)) }

// Clock reads a time of the replicated clock that is not after now.
func (r *Reader) Clock(what string, now int64) int64 {
	return int64(r.Number("clock of a "+what, uint64(now)))
}

// Count reads the number of elements that follow, each of at least size bytes. It refuses a
// number that the remaining bytes cannot hold, before memory is allocated for it.
func (r *Reader) Count(what string, size int) int {
	return int(r.number("number of ", what, uint64(len(r.Rest)/size)))
}

// Each reads a count and yields the index of every element, until the first error.
func (r *Reader) Each(what string, size int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range r.Count(what, size) {
			if r.Err != nil || !yield(i) {
				return
			}
		}
	}
}

// Bytes reads n bytes, which alias the input.
func (r *Reader) Bytes(what string, n int) []byte {
	if r.Err == nil && n > len(r.Rest) {
		r.Fail("%s is cut off", what)
	}
	if r.Err != nil {
		return nil
	}
	b := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return b
}

// Sized reads bytes with their length before them. They alias the input.
func (r *Reader) Sized(what string) []byte {
	return r.Bytes(what, int(r.number("number of bytes of ", what, uint64(len(r.Rest)))))
}

// Owned is Sized, but copies the bytes.
func (r *Reader) Owned(what string) []byte { return bytes.Clone(r.Sized(what)) }

// String is Sized for a string.
func (r *Reader) String(what string) string { return string(r.Sized(what)) }

// Uint64 reads 8 bytes, little-endian.
func (r *Reader) Uint64(what string) uint64 {
	if b := r.Bytes(what, 8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// Uint32 reads 4 bytes, little-endian.
func (r *Reader) Uint32(what string) uint32 {
	if b := r.Bytes(what, 4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

// Flag reads a byte that is 0 or 1.
func (r *Reader) Flag(what string) bool {
	b := r.Bytes(what, 1)
	if b != nil && b[0] > 1 {
		r.Fail("%s is %d", what, b[0])
	}
	return b != nil && b[0] == 1
}

// Strings reads a count and that many strings.
func (r *Reader) Strings(what string) (all []string) {
	for range r.Each(what, 1) {
		all = append(all, r.String(what))
	}
	return all
}

// End returns the first error, or one if bytes are left.
func (r *Reader) End() error {
	if len(r.Rest) > 0 {
		r.Fail("%d bytes follow", len(r.Rest))
	}
	return r.Err
}

// ReadWhole decodes b with read, which must use all of it.
func ReadWhole[T any](b []byte, read func(*Reader) T) (T, error) {
	r := &Reader{Rest: b}
	v := read(r)
	return v, r.End()
}

// Uvarint is binary.Uvarint for canonical encodings only, so that an entry has one
// encoding. It treats an unnecessary last byte like a missing one.
func Uvarint(b []byte) (v uint64, n int) {
	v, n = binary.Uvarint(b)
	if n > 1 && b[n-1] == 0 {
		return 0, 0
	}
	return v, n
}
