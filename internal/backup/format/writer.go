package format

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// An object is a prelude, a header and frames. Numbers in the prelude are big-endian.
//
//	prelude   "LSBK" | version 2 | id of the key 8 | salt 16 | length of the header 4
//	header    JSON, compressed and sealed
//	frame     sections of one topic, compressed and sealed
//	section   partition | run | length, as varints | batches
const (
	magic = "LSBK"
	// Version is the version of the format that this build writes.
	Version    = 1
	preludeLen = 34

	// ObjectBytes is the size at which an object should be finished. Readers take any.
	ObjectBytes = 8 << 20
	frameBytes  = 1 << 20
	// The limits of a reader. A frame may end with a batch of the largest size.
	maxFrameBytes  = 64 << 20
	maxHeaderBytes = 1 << 30
)

// Header is the first part of an object.
type Header struct {
	Changes
	Frames []Frame `json:"frames,omitempty"`
}

// Frame describes a frame.
type Frame struct {
	Topic    uint64 `json:"topic"`
	Size     int64  `json:"size"`   // in the object
	Bytes    int64  `json:"bytes"`  // of its sections
	NewestMs int64  `json:"newest"` // of its records' timestamps
}

func newEncoder() *zstd.Encoder {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), // these options are valid
		zstd.WithWindowSize(frameBytes), zstd.WithEncoderCRC(false))
	return e
}

// Writer makes one object after the other, in the same memory.
type Writer struct {
	keys    Keys
	encoder *zstd.Encoder
	sealer  *sealer
	frames  []Frame
	body    []byte
	open    Frame  // the frame that is being filled
	plain   []byte // its sections
	packed  []byte
}

// NewWriter returns a Writer with an empty object.
func NewWriter(keys Keys) (*Writer, error) {
	w := &Writer{keys: keys, encoder: newEncoder()}
	return w, w.Reset()
}

// Reset begins the next object. The last one's bytes are overwritten.
func (w *Writer) Reset() (err error) {
	var id keyID
	var salt [16]byte
	if len(w.keys) > 0 {
		id = idOf(w.keys[0])
	}
	_, _ = rand.Read(salt[:]) // never fails
	w.frames, w.body, w.plain = nil, w.body[:0], w.plain[:0]
	w.sealer, err = w.keys.sealer(id, salt)
	return err
}

// Add adds consecutive batches of a partition.
func (w *Writer) Add(at Place, run uint64, batches []byte, newestMs int64) {
	if w.open.Topic != at.Topic {
		w.closeFrame()
	}
	if len(w.plain) == 0 {
		w.open = Frame{Topic: at.Topic}
	}
	for _, n := range []uint64{uint64(at.Partition), run, uint64(len(batches))} {
		w.plain = binary.AppendUvarint(w.plain, n)
	}
	w.plain, w.open.NewestMs = append(w.plain, batches...), max(w.open.NewestMs, newestMs)
	if len(w.plain) >= frameBytes/2 {
		w.closeFrame()
	}
}

func (w *Writer) closeFrame() {
	if len(w.plain) == 0 {
		return
	}
	before := len(w.body)
	w.packed = w.encoder.EncodeAll(w.plain, w.packed[:0])
	if need := before + len(w.packed) + 64; need > cap(w.body) && need > frameBytes {
		// In one step: append would leave four times as much behind as garbage.
		w.body = slices.Grow(w.body, max(need, ObjectBytes+2*frameBytes)-before)
	}
	w.body = w.sealer.seal(w.body, len(w.frames)+1, w.packed)
	w.open.Size, w.open.Bytes = int64(len(w.body)-before), int64(len(w.plain))
	w.frames, w.plain = append(w.frames, w.open), w.plain[:0]
}

// Len returns about how large the object is by now.
func (w *Writer) Len() int { return len(w.body) + len(w.plain) }

// Finish returns the object. Its bytes are valid until Reset, which must come next.
func (w *Writer) Finish(name Name, c Changes) ([]byte, error) {
	w.closeFrame()
	text, err := json.Marshal(Header{c, w.frames})
	if err != nil {
		return nil, fmt.Errorf("encode a point: %w", err)
	}
	if len(text) > maxHeaderBytes {
		return nil, fmt.Errorf("a point's state has %d bytes, and at most %d could be read again: delete consumer groups", len(text), maxHeaderBytes)
	}
	w.sealer.name = name.String()
	header := w.sealer.seal(nil, 0, w.encoder.EncodeAll(text, nil))
	head := binary.BigEndian.AppendUint16([]byte(magic), Version)
	head = binary.BigEndian.AppendUint32(slices.Concat(head, w.sealer.id[:], w.sealer.salt[:]), uint32(len(header)))
	w.body = slices.Insert(w.body, 0, append(head, header...)...)
	return w.body, nil
}
