package segment

import (
	"encoding/binary"
	"io"

	"lockstep/kafkawire"
)

// Scanner walks over the batches of a segment by their headers. Like Kafka, it stops at the first invalid length.
type Scanner struct {
	At, Size int64           // of the current batch, in bytes
	Header   kafkawire.Batch // its first bytes, valid until the next call of Next

	file io.ReaderAt
	end  int64
	err  error
}

// NewScanner returns a Scanner for the batches between two positions of a file.
func NewScanner(file io.ReaderAt, from, to int64) *Scanner {
	return &Scanner{At: from, Header: make(kafkawire.Batch, kafkawire.BatchHeaderLen), file: file, end: to}
}

// Next moves to the next batch, and reports whether there is one. It may be of an older format, and shorter than Header.
func (s *Scanner) Next() bool {
	s.At, s.Size = s.At+s.Size, 0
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
