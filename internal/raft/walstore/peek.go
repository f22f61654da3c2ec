package walstore

import (
	"encoding/binary"

	"github.com/hashicorp/raft"
)

// Peek reads an entry into e without allocating, and returns the result of check, or false if it cannot read the entry. GetLog
// then tells why. The entry's bytes are valid only during check. Nothing may be deleted from the log meanwhile.
func (l *Log) Peek(index uint64, e *raft.Log, check func() bool) bool {
	s := l.filer.opened.of(index)
	if s == nil {
		return false
	}
	raw, err := s.GetLog(index)
	if err != nil {
		return false
	}
	defer raw.CloseFn()
	return decodeInPlace(raw.Bs, e) && check()
}

// decodeInPlace is raft-wal's BinaryCodec.Decode, but the entry shares memory with raw.
func decodeInPlace(raw []byte, e *raft.Log) bool {
	valid := true
	number := func() uint64 {
		v, n := binary.Uvarint(raw)
		valid = valid && n > 0
		raw = raw[max(n, 0):]
		return v
	}
	sized := func() (b []byte) {
		n := number()
		if n > uint64(len(raw)) {
			valid = false
			return nil
		}
		b = raw[:n]
		raw = raw[n:]
		return b
	}

	e.Index = number()
	e.Term = number()
	e.Type = raft.LogType(number())
	e.Data = sized()
	e.Extensions = sized()
	return valid && e.AppendedAt.UnmarshalBinary(raw) == nil
}
