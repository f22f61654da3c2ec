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
//	prelude   "LSBK" | version (2 bytes) | id of the key (8) | salt (16) | length of the header (4)
//	header    JSON, compressed and encrypted
//	frame     sections of one topic, compressed and encrypted
//	section   partition | run | length, as varints | batches
const (
	magic = "LSBK"
	// Version is the version of the format that this build writes.
	Version    = 1
	preludeLen = 34

	// ObjectBytes is the size at which an uploader should finish an object. Readers accept any size.
	ObjectBytes = 4 << 20
	// MaxInFlight is the maximum number of concurrent uploads. A complete restore point waits for all earlier uploads.
	MaxInFlight = 5
	frameBytes  = 1 << 20
	// The largest sizes that a reader accepts. A frame can exceed frameBytes by one batch of the maximum size.
	maxFrameBytes  = 64 << 20
	maxHeaderBytes = 1 << 30
)

// Header is the first part of an object.
type Header struct {
	Changes
	Frames    []Frame   `json:"frames,omitempty"`
	WriterTag WriterTag `json:"stamp,omitzero"`
	// UnchangedPoints counts the consecutive restore points without changes, up to and including this one.
	UnchangedPoints int64 `json:"quiet,omitempty"`
}

// WriterTag distinguishes a cluster's own objects from those of its clones. It is zero if the uploader could not commit the tag
// to the catalog.
type WriterTag struct {
	UploaderID  uint64 `json:"writer"` // random
	NotesNumber uint64 `json:"number"` // the Number of the last fsm.BackupNotes that this uploader committed
}

// HeaderCopy is an object's name and header, repeated in the next object, so that losing an object loses only its batches.
type HeaderCopy struct {
	Name   string          `json:"name"`
	Header json.RawMessage `json:"header"`
}

// Copy returns the header's copy for the next object.
func (h *Header) Copy(name Name) (*HeaderCopy, error) {
	text, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode a point: %w", err)
	}
	return &HeaderCopy{name.String(), text}, nil
}

// storedHeader is the JSON content of an object's header (part 0).
type storedHeader struct {
	*Header
	Parent *HeaderCopy `json:"parent,omitempty"`
}

// Frame is the header's entry for a frame, which holds batches of one topic.
type Frame struct {
	Topic       uint64 `json:"topic"`
	StoredBytes int64  `json:"size"`   // compressed and encrypted
	PlainBytes  int64  `json:"bytes"`  // uncompressed
	NewestMs    int64  `json:"newest"` // the highest record timestamp
}

func newEncoder() *zstd.Encoder {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), // these options are valid
		zstd.WithWindowSize(frameBytes), zstd.WithEncoderCRC(false))
	return e
}

// Writer encodes objects, one at a time.
type Writer struct {
	keys         Keys
	encoder      *zstd.Encoder
	partCipher   *partCipher
	frames       []Frame
	body         []byte
	openFrame    Frame  // the frame that is being filled
	plain        []byte // the uncompressed sections of that frame
	compressed   []byte
	spareBuffers [][]byte // buffers of finished uploads, for reuse
}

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
	w.frames = nil
	w.body = w.body[:0]
	w.plain = w.plain[:0]
	w.partCipher, err = w.keys.partCipher(id, salt)
	return err
}

// Add adds consecutive batches of a partition.
func (w *Writer) Add(at TP, run uint64, batches []byte, newestMs int64) {
	if w.openFrame.Topic != at.Topic {
		w.closeFrame()
	}
	if len(w.plain) == 0 {
		w.openFrame = Frame{Topic: at.Topic}
	}
	for _, n := range []uint64{uint64(at.Partition), run, uint64(len(batches))} {
		w.plain = binary.AppendUvarint(w.plain, n)
	}
	w.plain = append(w.plain, batches...)
	w.openFrame.NewestMs = max(w.openFrame.NewestMs, newestMs)
	if len(w.plain) >= frameBytes/2 {
		w.closeFrame()
	}
}

func (w *Writer) closeFrame() {
	if len(w.plain) == 0 {
		return
	}
	before := len(w.body)
	w.compressed = w.encoder.EncodeAll(w.plain, w.compressed[:0])
	if need := before + len(w.compressed) + 64; need > cap(w.body) && (need > frameBytes || len(w.spareBuffers) > 0) {
		w.grow(need)
	}
	w.body = w.partCipher.encrypt(w.body, len(w.frames)+1, w.compressed)
	w.openFrame.StoredBytes = int64(len(w.body) - before)
	w.openFrame.PlainBytes = int64(len(w.plain))
	w.frames = append(w.frames, w.openFrame)
	w.plain = w.plain[:0]
}

// grow enlarges the body in one step. Repeated appends would allocate four times its size as garbage.
func (w *Writer) grow(need int) {
	if n := len(w.spareBuffers) - 1; n >= 0 && cap(w.spareBuffers[n]) >= need {
		w.body = append(w.spareBuffers[n][:0], w.body...)
		w.spareBuffers = slices.Delete(w.spareBuffers, n, n+1)
		return
	}
	w.body = slices.Grow(w.body, max(need, ObjectBytes+2*frameBytes)-len(w.body))
}

// Reuse recycles the buffer of an object. The store must have finished reading it.
func (w *Writer) Reuse(object []byte) {
	if cap(object) >= ObjectBytes && len(w.spareBuffers) <= MaxInFlight {
		w.spareBuffers = append(w.spareBuffers, object)
	}
}

// Len returns the approximate size of the object so far.
func (w *Writer) Len() int { return len(w.body) + len(w.plain) }

// Finish sets h.Frames and returns the encoded object, which the caller then owns. Call Reset before the next Add. parent is nil
// for the first object of a generation.
func (w *Writer) Finish(name Name, h *Header, parent *HeaderCopy) ([]byte, error) {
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
