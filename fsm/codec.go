package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"lockstep/fsm/codec"
)

// stateReader reads the parts of states and commands.
type stateReader struct{ codec.Reader }

func newReader(b []byte) *stateReader { return &stateReader{codec.Reader{Rest: b}} }

// document reads JSON, which must be exactly as this build writes it.
func (r *stateReader) document(what string, into any) {
	b := r.Sized(what)
	if r.Err != nil {
		return
	}
	if err := decodeControl(b, into); err != nil {
		r.Fail("%s: %v", what, err)
	} else if !bytes.Equal(mustJSON(into), b) {
		r.Fail("%s is not as it was written", what)
	}
}

// readWhole decodes b with read, which must use all of it.
func readWhole[T any](b []byte, read func(*stateReader) T) (T, error) {
	r := newReader(b)
	v := read(r)
	return v, r.End()
}

// command returns the arguments of a command that ends here, or the error.
func (r *stateReader) command(args any) (any, error) {
	if err := r.End(); err != nil {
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
