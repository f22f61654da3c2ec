package segment

import (
	"encoding/binary"
	"io"

	"lockstep/kafkawire"
)

// Scanner iterates over the batches of a segment by reading their headers. Like Kafka, it stops at the first invalid length.
type Scanner struct {
	At, Size int64           // the current batch's position and length
	Header   kafkawire.Batch // the current batch's header, valid until the next call of Next

	file io.ReaderAt
	end  int64
	err  error
}

// NewScanner returns a Scanner for the batches between two positions of a file.
func NewScanner(file io.ReaderAt, from, to int64) *Scanner {
	return &Scanner{At: from, Header: make(kafkawire.Batch, kafkawire.BatchHeaderLen), file: file, end: to}
}

// Next moves to the next batch, and reports whether there is one. A batch in an older format may be shorter than Header.
func (s *Scanner) Next() bool {
	s.At += s.Size
	s.Size = 0
	if s.err != nil || s.At+kafkawire.BatchHeaderLen > s.end {
		return false
	}

	_, s.err = s.file.ReadAt(s.Header, s.At)
	size := sizeOf(s.Header)
	if s.err != nil || size <= lengthEnd || s.At+size > s.end {
		return false
	}

	s.Size = size
	return true
}

// LastOffset returns the last offset of the current batch. A message set in an older format has that in place of its base offset.
func (s *Scanner) LastOffset() int64 {
	if s.Header.Magic() < 2 {
		return s.Header.BaseOffset()
	}
	return LastOffset(s.Header)
}

// AppendBatch reads the current batch, and appends it to dst.
func (s *Scanner) AppendBatch(dst []byte) ([]byte, error) {
	n := len(dst)
	dst = append(dst, make([]byte, s.Size)...)
	_, err := s.file.ReadAt(dst[n:], s.At)
	return dst, err
}

// Err returns the error of a read that ended the scan.
func (s *Scanner) Err() error { return s.err }

func sizeOf(header kafkawire.Batch) int64 {
	return lengthEnd + int64(int32(binary.BigEndian.Uint32(header[lengthAt:])))
}
