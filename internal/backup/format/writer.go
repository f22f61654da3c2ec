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
//	header    JSON, compressed and encrypted
//	frame     sections of one topic, compressed and encrypted
//	section   partition | run | length, as varints | batches
const (
	magic = "LSBK"
	// Version is the version of the format that this build writes.
	Version    = 1
	preludeLen = 34

	// ObjectBytes is the size at which an object should be finished. Readers take any.
	ObjectBytes = 4 << 20
	// InFlight is the maximum of concurrent uploads. A complete restore point waits for all earlier ones.
	InFlight   = 5
	frameBytes = 1 << 20
	// The limits of a reader. A frame may end with a batch of the largest size.
	maxFrameBytes  = 64 << 20
	maxHeaderBytes = 1 << 30
)

// Header is the first part of an object.
type Header struct {
	Changes
	Frames    []Frame   `json:"frames,omitempty"`
	WriterTag WriterTag `json:"stamp,omitzero"`
	// Quiet counts the consecutive restore points without changes, up to this one.
	Quiet int64 `json:"quiet,omitempty"`
}

// WriterTag tells a cluster's own objects from those of its clones. It is zero if the uploader could not commit it to the
// catalog.
type WriterTag struct {
	Writer uint64 `json:"writer"` // random, for each uploader
	Number uint64 `json:"number"` // of the uploader's last fsm.BackupNotes
}

// Copy is an object's name and header, repeated in the next object, so that losing an object loses only its batches.
type Copy struct {
	Name   string          `json:"name"`
	Header json.RawMessage `json:"header"`
}

// Copy returns the header's copy for the next object.
func (h *Header) Copy(name Name) (*Copy, error) {
	text, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode a point: %w", err)
	}
	return &Copy{name.String(), text}, nil
}

// storedHeader is all of part 0.
type storedHeader struct {
	*Header
	Parent *Copy `json:"parent,omitempty"`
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

// Writer makes one object after the other.
type Writer struct {
	keys       Keys
	encoder    *zstd.Encoder
	partCipher *partCipher
	frames     []Frame
	body       []byte
	open       Frame  // the frame that is being filled
	plain      []byte // its sections
	packed     []byte
	spare      [][]byte // buffers of finished uploads, for reuse
}

// NewWriter returns a Writer with an empty object.
func NewWriter(keys Keys) (*Writer, error) {
	w := &Writer{keys: keys, encoder: newEncoder()}
	return w, w.Reset()
}

// Reset begins the next object.
func (w *Writer) Reset() (err error) {
	var id keyID
	var salt [16]byte
	if len(w.keys) > 0 {
		id = idOf(w.keys[0])
	}
	_, _ = rand.Read(salt[:]) // never fails
	w.frames, w.body, w.plain = nil, w.body[:0], w.plain[:0]
	w.partCipher, err = w.keys.partCipher(id, salt)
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
	if need := before + len(w.packed) + 64; need > cap(w.body) && (need > frameBytes || len(w.spare) > 0) {
		w.grow(need)
	}
	w.body = w.partCipher.encrypt(w.body, len(w.frames)+1, w.packed)
	w.open.Size, w.open.Bytes = int64(len(w.body)-before), int64(len(w.plain))
	w.frames, w.plain = append(w.frames, w.open), w.plain[:0]
}

// grow allocates in one step: append would leave four times as much behind as garbage.
func (w *Writer) grow(need int) {
	if n := len(w.spare) - 1; n >= 0 && cap(w.spare[n]) >= need {
		w.body, w.spare = append(w.spare[n][:0], w.body...), slices.Delete(w.spare, n, n+1)
		return
	}
	w.body = slices.Grow(w.body, max(need, ObjectBytes+2*frameBytes)-len(w.body))
}

// Reuse takes back the memory of an object that the store no longer reads.
func (w *Writer) Reuse(object []byte) {
	if cap(object) >= ObjectBytes && len(w.spare) <= InFlight {
		w.spare = append(w.spare, object)
	}
}

// Len returns about how large the object is by now.
func (w *Writer) Len() int { return len(w.body) + len(w.plain) }

// Finish returns the object, whose memory is the caller's, and gives the header its frames. Reset must come
// next. parent is nil for the first of a generation.
func (w *Writer) Finish(name Name, h *Header, parent *Copy) ([]byte, error) {
	w.closeFrame()
	h.Frames = w.frames
	text, err := json.Marshal(storedHeader{h, parent})
	if err != nil {
		return nil, fmt.Errorf("encode a point: %w", err)
	}
	if len(text) > maxHeaderBytes {
		return nil, fmt.Errorf("a point's state has %d bytes, and at most %d could be read again: delete consumer groups", len(text), maxHeaderBytes)
	}
	w.partCipher.name = name.String()
	header := w.partCipher.encrypt(nil, 0, w.encoder.EncodeAll(text, nil))
	head := binary.BigEndian.AppendUint16([]byte(magic), Version)
	head = binary.BigEndian.AppendUint32(slices.Concat(head, w.partCipher.id[:], w.partCipher.salt[:]), uint32(len(header)))
	object := slices.Insert(w.body, 0, append(head, header...)...)
	w.body = nil
	return object, nil
}
