package boltlog

import (
	"bytes"
	"path/filepath"
	"testing"
)

// ReadPart relies on raft-boltdb's fields and encoding, which an upgrade may change.
func TestReadPart(t *testing.T) {
	const text = "long enough for lengths of 16 and of 32 bits"
	l, err := Open(filepath.Join(t.TempDir(), "log.db"))
	check(t, err)
	defer l.Close()
	store(t, l, 1, 7, text)

	for index := uint64(1); index <= 7; index++ {
		want := data(index, text)[7:]
		got := make([]byte, len(want))
		if !l.ReadPart(index, 7, got) || !bytes.Equal(got, want) || l.ReadPart(index, 8, got) {
			t.Errorf("entry %d is not read exactly up to its end", index)
		}
	}
	if l.ReadPart(8, 0, make([]byte, 1)) {
		t.Error("a missing entry was read")
	}
}

func FuzzDataOf(f *testing.F) {
	f.Add([]byte("\xa4Data\xda\x00\x02ab"))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		if data := dataOf(encoded); !bytes.Contains(encoded, data) {
			t.Errorf("%x is not in the entry", data)
		}
	})
}
