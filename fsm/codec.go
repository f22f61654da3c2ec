package fsm

import (
	"bytes"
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

// mustJSON encodes strings, numbers, and lists and maps of them.
func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("fsm: %T cannot be encoded: %v", v, err))
	}
	return b
}
