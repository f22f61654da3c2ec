package walstore

import (
	"bytes"
	"testing"
)

func TestReadPart(t *testing.T) {
	dir := t.TempDir()
	l := openOurs(t, dir, 64<<10, nil)
	var es entries
	for range 4 {
		must(t, l.StoreLogs(es.add(70, 300, 40_000)))
	}
	must(t, l.DeleteRange(9, 12))
	es = es[:8]
	must(t, l.StoreLogs(es.add(5000, 9000, 70)))
	must(t, l.DeleteRange(1, 1))

	check := func() {
		t.Helper()
		for _, e := range es[1:] {
			got := make([]byte, len(e.Data)-7)
			if !l.ReadPart(e.Index, 7, got) || !bytes.Equal(got, e.Data[7:]) || l.ReadPart(e.Index, 8, got) {
				t.Errorf("entry %d is not read exactly up to its end", e.Index)
			}
		}
		if l.ReadPart(1, 0, make([]byte, 1)) || l.ReadPart(12, 0, make([]byte, 1)) {
			t.Error("a deleted entry was read")
		}
		must(t, l.Close())
	}
	check()
	l = openOurs(t, dir, 64<<10, nil)
	check()
}

func FuzzDataLength(f *testing.F) {
	f.Add([]byte{1, 1, 0, 0x80, 1})
	f.Fuzz(func(t *testing.T, head []byte) {
		if length, at := dataLength(head); at > len(head) || at < 4 && length > 0 {
			t.Errorf("%d bytes at %d", length, at)
		}
	})
}
