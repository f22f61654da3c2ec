package boltlog

import (
	"bytes"
	"encoding/binary"
	"reflect"

	boltstore "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// ReadPart copies an entry's Data, starting at position at, to the buffer into, and reports whether it succeeded. It does not
// decode or validate the whole entry, so the caller must verify the bytes.
func (l *Log) ReadPart(index uint64, at int, into []byte) (ok bool) {
	l.pages.RLock()
	defer l.pages.RUnlock()
	defer func() { _ = recover() }() // bbolt panics at a damaged page; reading the whole entry reports that

	err := l.db.View(func(tx *bbolt.Tx) error {
		data := dataOf(tx.Bucket([]byte("logs")).Get(binary.BigEndian.AppendUint64(nil, index)))
		ok = at <= len(data) && copy(into, data[at:]) == len(into)
		return nil
	})
	return ok && err == nil
}

// databaseOf returns a store's database. raft-boltdb has no accessor, and its lock on the file prevents a second open.
func databaseOf(s *boltstore.BoltStore) *bbolt.DB {
	return (*bbolt.DB)(reflect.ValueOf(s).Elem().FieldByName("conn").UnsafePointer())
}

// MessagePack's tags for bytes with a length of 16 and of 32 bits. Data with another tag is shorter than any batch.
const (
	raw16 = 0xda
	raw32 = 0xdb
)

// dataOf finds the field Data in an encoded raft.Log. It returns nil if it cannot.
func dataOf(encoded []byte) []byte {
	_, rest, _ := bytes.Cut(encoded, []byte("\xa4Data"))

	var length uint64
	switch {
	case len(rest) >= 3 && rest[0] == raw16:
		length = uint64(binary.BigEndian.Uint16(rest[1:]))
		rest = rest[3:]
	case len(rest) >= 5 && rest[0] == raw32:
		length = uint64(binary.BigEndian.Uint32(rest[1:]))
		rest = rest[5:]
	}

	if length == 0 || length > uint64(len(rest)) {
		return nil
	}
	return rest[:length]
}
