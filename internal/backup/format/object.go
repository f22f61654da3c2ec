package format

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"lockstep/kafkawire"
)

// Object is the verified header of a point's object, with what is needed to read its frames.
type Object struct {
	Name Name
	Header
	// ReadErr is set if the object is unreadable. Header then comes from the copy in the next object.
	ReadErr error

	parent      *HeaderCopy
	frameStarts []int64 // the frames' positions in the object
	partCipher  *partCipher
}

// firstReadBytes is the size of the first read of an object, which usually covers its header.
const firstReadBytes = 32 << 10

// maxPartitions is the format's limit for one topic.
const maxPartitions = 1 << 20

var decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderMaxMemory(maxHeaderBytes)) // these options are valid

// Open reads and checks an object's header. read returns a byte range, which is short at the object's end.
func Open(name Name, size int64, keys Keys, read func(offset, length int64) ([]byte, error)) (*Object, error) {
	if size < preludeLen {
		return nil, ErrDamaged
	}
	head, err := read(0, min(size, firstReadBytes))
	switch {
	case err != nil:
		return nil, err
	case len(head) < preludeLen || string(head[:4]) != magic:
		return nil, ErrDamaged
	case binary.BigEndian.Uint16(head[4:]) != Version:
		return nil, fmt.Errorf("%w: it has version %d, and this build reads version %d; use a newer one", ErrVersion, binary.BigEndian.Uint16(head[4:]), Version)
	}
	o := &Object{Name: name}
	if o.partCipher, err = keys.partCipher(keyID(head[6:]), [16]byte(head[14:])); err != nil {
		return nil, err
	}
	end := preludeLen + int64(binary.BigEndian.Uint32(head[30:]))
	if end > min(size, maxHeaderBytes) {
		return nil, ErrDamaged
	}
	if have := int64(len(head)); end > have {
		rest, err := read(have, end-have)
		if err != nil {
			return nil, err
		}
		head = append(head, rest...)
	}
	o.partCipher.name = name.String()
	text, err := o.unpack(0, head[preludeLen:min(end, int64(len(head)))], 0)
	stored := storedHeader{Header: &o.Header}
	if err != nil || json.Unmarshal(text, &stored) != nil || !o.valid() {
		return nil, ErrDamaged
	}
	for _, f := range o.Frames {
		o.frameStarts = append(o.frameStarts, end)
		end += f.StoredBytes
	}
	o.parent = stored.Parent
	if end != size {
		return nil, ErrDamaged
	}
	return o, nil
}

// RecoverParent builds the previous object, with its ReadErr, from the copy of its header in o. It returns nil without a valid copy.
func (o *Object) RecoverParent(readErr error) *Object {
	if o.parent == nil {
		return nil
	}
	name, ok := ParseName(o.parent.Name)
	if !ok || *name.Generation != *o.Name.Generation || name.Number != o.Name.Number-1 || name.ID != o.Name.ParentID {
		return nil
	}
	name.Generation = o.Name.Generation
	p := &Object{Name: name, ReadErr: readErr}
	if json.Unmarshal(o.parent.Header, &p.Header) != nil || !p.valid() {
		return nil
	}
	return p
}

// valid reports whether a Writer could have produced the header.
func (h *Header) valid() bool {
	for _, f := range h.Frames {
		if f.StoredBytes <= 0 || f.StoredBytes > maxFrameBytes || f.PlainBytes <= 0 || f.PlainBytes > maxFrameBytes {
			return false
		}
	}
	for _, e := range h.Topics.Set {
		if e.Value.Partitions < 1 || e.Value.Partitions > maxPartitions || kafkawire.TopicNameProblem(e.Value.Name) != "" {
			return false
		}
	}
	for _, e := range h.Partitions.Set {
		if p := e.Value; p.Start < 0 || p.End < p.Start || p.FirstNewOffset() > 1<<62 {
			return false
		}
	}
	return true
}

func (o *Object) unpack(part int, encrypted []byte, bytes int64) ([]byte, error) {
	packed, err := o.partCipher.decrypt(part, encrypted)
	if err != nil {
		return nil, err
	}
	return decoder.DecodeAll(packed, make([]byte, 0, bytes))
}

// FrameStart returns where a frame begins in the object.
func (o *Object) FrameStart(frame int) int64 { return o.frameStarts[frame] }

// Section is a sequence of consecutive batches of one partition.
type Section struct {
	TP
	Run     uint64
	Batches []kafkawire.Batch
}

// Sections decrypts and decompresses a frame, and verifies each of its batches.
func (o *Object) Sections(frame int, encrypted []byte) (all []Section, err error) {
	f := o.Frames[frame]
	plain, err := o.unpack(frame+1, encrypted, f.PlainBytes)
	if err != nil || int64(len(plain)) != f.PlainBytes {
		return nil, ErrDamaged
	}
	for len(plain) > 0 {
		var numbers [3]uint64 // partition, run, length
		for i := range numbers {
			n, used := binary.Uvarint(plain)
			if used <= 0 {
				return nil, ErrDamaged
			}
			numbers[i] = n
			plain = plain[used:]
		}
		if numbers[0] >= maxPartitions || numbers[2] > uint64(len(plain)) {
			return nil, ErrDamaged
		}
		s := Section{TP: TP{f.Topic, int32(numbers[0])}, Run: numbers[1]}
		for b, err := range kafkawire.Batches(plain[:numbers[2]]) {
			if err != nil || !b.ChecksumOK() || b.LastOffsetDelta() < 0 {
				return nil, ErrDamaged
			}
			s.Batches = append(s.Batches, b)
		}
		all = append(all, s)
		plain = plain[numbers[2]:]
	}
	return all, nil
}
