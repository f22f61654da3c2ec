package walstore

import (
	"encoding/binary"
	"slices"
	"sync"
)

// entryHeadLen has room for the varints before an entry's data: index, term, type and length.
const entryHeadLen = 24

// ReadPart copies an entry's Data, starting at position at, to the buffer into, and reports whether it succeeded. It does not
// read or validate the whole entry, so the caller must verify the bytes.
func (l *Log) ReadPart(index uint64, at int, into []byte) bool {
	first, err := l.FirstIndex()
	s := l.filer.opened.of(index)
	return err == nil && index >= first && s != nil && s.readPart(index, at, into)
}

func (s *segmentFile) readPart(index uint64, at int, into []byte) bool {
	frame, err := s.find(index)
	if err != nil {
		return false
	}

	var head [entryHeadLen]byte
	if _, err := s.readAt(head[:], frame+frameHeaderLen); err != nil {
		return false
	}
	length, used := dataLength(head[:])
	if uint64(at+len(into)) > length {
		return false
	}

	_, err = s.readAt(into, frame+int64(frameHeaderLen+used+at))
	return err == nil
}

// dataLength returns the length of an encoded entry's data, and where it begins. Both are 0 if the head is not valid.
func dataLength(head []byte) (length uint64, at int) {
	for range 4 {
		v, n := binary.Uvarint(head[at:])
		if n <= 0 {
			return 0, 0
		}
		length = v
		at += n
	}
	return length, at
}

// openSegments are a log's segments, oldest first. raft-wal does not expose its own list.
type openSegments struct {
	mu  sync.RWMutex
	all []*segmentFile
}

func (o *openSegments) add(s *segmentFile) {
	o.remove(s.info.ID) // the newest may be opened twice at the start

	o.mu.Lock()
	defer o.mu.Unlock()
	o.all = append(o.all, s)
}

func (o *openSegments) remove(id uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all = slices.DeleteFunc(o.all, func(s *segmentFile) bool { return s.info.ID == id })
}

// of returns the newest segment that may have an entry, or nil. An older segment may still contain a truncated entry with the
// same index.
func (o *openSegments) of(index uint64) *segmentFile {
	o.mu.RLock()
	defer o.mu.RUnlock()
	for _, s := range slices.Backward(o.all) {
		if s.info.BaseIndex <= index {
			return s
		}
	}
	return nil
}
