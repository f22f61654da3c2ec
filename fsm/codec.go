package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"math"
)

// stateReader reads an encoded state. It keeps the first error, and returns zero values
// after it.
type stateReader struct {
	rest []byte
	err  error
}

func (r *stateReader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrCorruptState)
	}
}

// number reads a number that is at most limit.
func (r *stateReader) number(what string, limit uint64) uint64 {
	if r.err != nil {
		return 0
	}
	v, n := uvarint(r.rest)
	if n <= 0 {
		r.fail("%s is cut off", what)
		return 0
	}
	if v > limit {
		r.fail("%s is %d, more than %d", what, v, limit)
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// int62 reads a number that can still grow without overflowing.
func (r *stateReader) int62(what string) int64 { return int64(r.number(what, 1<<62)) }

func (r *stateReader) int63(what string) int64 { return int64(r.number(what, math.MaxInt64)) }
func (r *stateReader) int31(what string) int32 { return int32(r.number(what, math.MaxInt32)) }
func (r *stateReader) int15(what string) int16 { return int16(r.number(what, math.MaxInt16)) }

// count reads the number of elements that follow, each of at least size bytes. It refuses a
// number that the remaining bytes cannot hold, before memory is allocated for it.
func (r *stateReader) count(what string, size int) int {
	return int(r.number("number of "+what, uint64(len(r.rest)/size)))
}

// each reads a count and yields the index of every element, until the first error.
func (r *stateReader) each(what string, size int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range r.count(what, size) {
			if r.err != nil || !yield(i) {
				return
			}
		}
	}
}

// bytes reads n bytes, which alias the input.
func (r *stateReader) bytes(what string, n int) []byte {
	if r.err == nil && n > len(r.rest) {
		r.fail("%s is cut off", what)
	}
	if r.err != nil {
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// sized reads bytes with their length before them. They alias the input.
func (r *stateReader) sized(what string) []byte { return r.bytes(what, r.count("bytes of "+what, 1)) }

// owned is sized, but copies the bytes.
func (r *stateReader) owned(what string) []byte { return bytes.Clone(r.sized(what)) }

func (r *stateReader) string(what string) string { return string(r.sized(what)) }

func (r *stateReader) uint64(what string) uint64 {
	if b := r.bytes(what, 8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (r *stateReader) uint32(what string) uint32 {
	if b := r.bytes(what, 4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

// document reads JSON, which must be exactly as this build writes it.
func (r *stateReader) document(what string, into any) {
	b := r.sized(what)
	if r.err != nil {
		return
	}
	if err := decodeControl(b, into); err != nil {
		r.fail("%s: %v", what, err)
	} else if !bytes.Equal(mustJSON(into), b) {
		r.fail("%s is not as it was written", what)
	}
}

// flag reads a byte that is 0 or 1.
func (r *stateReader) flag(what string) bool {
	b := r.bytes(what, 1)
	if b != nil && b[0] > 1 {
		r.fail("%s is %d", what, b[0])
	}
	return b != nil && b[0] == 1
}

func (r *stateReader) strings(what string) (all []string) {
	for range r.each(what, 1) {
		all = append(all, r.string(what))
	}
	return all
}

// end returns the first error, or one if bytes are left.
func (r *stateReader) end() error {
	if len(r.rest) > 0 {
		r.fail("%d bytes follow", len(r.rest))
	}
	return r.err
}

// readWhole decodes b with read, which must use all of it.
func readWhole[T any](b []byte, read func(*stateReader) T) (T, error) {
	r := &stateReader{rest: b}
	v := read(r)
	return v, r.end()
}

// command returns the arguments of a command that ends here, or the error.
func (r *stateReader) command(args any) (any, error) {
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("%T: %w: %w", args, ErrCorruptEntry, err)
	}
	return args, nil
}

// The functions that write what a stateReader reads.

func flag(on bool) byte {
	if on {
		return 1
	}
	return 0
}

func appendBytes(b, v []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendStrings(b []byte, all []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for _, s := range all {
		b = appendString(b, s)
	}
	return b
}

// mustJSON encodes strings, numbers, and lists and maps of them.
func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("fsm: %T cannot be encoded: %v", v, err))
	}
	return b
}
