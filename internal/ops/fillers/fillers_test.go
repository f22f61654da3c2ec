package fillers

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"lockstep/kafkawire"
)

const (
	applier      = int64(1) << 61
	copyProducer = applier + 1<<60
)

func at(offset int64, b []byte) []byte {
	binary.BigEndian.PutUint64(b, uint64(offset))
	return b
}

func fillerAt(offset int64, count int32) []byte {
	return at(offset, kafkawire.AppendFiller(nil, count, copyProducer, 0, 0))
}

func markerAt(offset int64) []byte {
	return at(offset, kafkawire.AppendMarker(nil, copyProducer, 0, true))
}

// recordAt is a client's record. It may have a filler's time, but not its key as well.
func recordAt(t testing.TB, offset int64) []byte {
	b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 1, Payload: []byte("\x02k\x02v\x00")}}, applier, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	return at(offset, b)
}

var written = time.Unix(1_700_000_000, 0)

func logDirWith(t *testing.T, files map[string][]byte) string {
	dir := t.TempDir()
	files["meta.properties"] = nil
	for name, content := range files {
		path := filepath.Join(dir, name)
		if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, content, 0o640) != nil || os.Chtimes(path, written, written) != nil {
			t.Fatal("cannot write", name)
		}
	}
	return dir
}

func TestFillersAreRemoved(t *testing.T) {
	record := func(offset int64) []byte { return recordAt(t, offset) }
	lost := at(1, kafkawire.AppendFiller(nil, 3, applier, 0, 1))
	open := fillerAt(1, 3)
	kafkawire.MarkTransactional(open)
	stillOpen := kafkawire.AppendEmptied(nil, open)
	kafkawire.MarkTransactional(stillOpen)

	dir := logDirWith(t, map[string][]byte{
		"inner-0/0.log":   slices.Concat(fillerAt(0, 5000), record(5000), fillerAt(5001, 1), record(5002), record(5003)[:30]),
		"inner-0/0.index": nil, "inner-0/0.timeindex": nil, "inner-0/0.txnindex": nil,
		"ends-0/0.log": slices.Concat(record(0), fillerAt(1, 1)), "ends-0/2.log": slices.Concat(record(2), fillerAt(3, 1), fillerAt(4, 2)), "ends-0/6.log": nil,
		"first-0/0.log": fillerAt(0, 3), "first-0/3.log": fillerAt(3, 2), "first-0/5.log": record(5), "first-0/5.index": nil, "first-0/5.txnindex": nil,
		"earlier-0/0.log": slices.Concat(kafkawire.AppendEmptied(nil, fillerAt(0, 1)), record(1), kafkawire.AppendEmptied(nil, fillerAt(2, 1))),
		"lost-0/0.log":    record(0), "lost-0/1.log": lost,
		"open-0/0.log":  slices.Concat(record(0), open),
		"other-0/0.log": make([]byte, 200), "other-0/0.index": nil,
	})
	want := map[string][]byte{
		"inner-0/0.log": slices.Concat(record(5000), record(5002), record(5003)[:30]), "inner-0/0.txnindex": nil,
		"ends-0/0.log": record(0), "ends-0/2.log": slices.Concat(record(2), markerAt(5)), "ends-0/6.log": nil,
		"first-0/0.log":   record(5),
		"earlier-0/0.log": slices.Concat(record(1), markerAt(2)),
		"lost-0/0.log":    record(0), "lost-0/1.log": kafkawire.AppendEmptied(nil, lost),
		"open-0/0.log":  slices.Concat(record(0), stillOpen),
		"other-0/0.log": make([]byte, 200), "other-0/0.index": nil,
	}

	endEmpty := []string{"lost-0", "open-0"}
	for _, result := range []Result{{dir, 8, 11, endEmpty}, {dir, 0, 0, endEmpty}} {
		if got, err := Remove(t.Context(), dir, func(int, int) {}); err != nil || !reflect.DeepEqual(got, result) {
			t.Fatalf("%+v, %v; want %+v", got, err, result)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*-0/*")); len(left) != len(want) {
		t.Errorf("%d files are left, want %d: %v", len(left), len(want), left)
	}
	for name, content := range want {
		got, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s has %x, want %x: %v", name, got, content, err)
		} else if info, _ := os.Stat(filepath.Join(dir, name)); !info.ModTime().Equal(written) {
			t.Errorf("%s has the time %s", name, info.ModTime())
		}
	}
}

func TestOnlyALogDirectoryIsChanged(t *testing.T) {
	if _, err := Remove(t.Context(), t.TempDir(), func(int, int) {}); err == nil {
		t.Error("any directory is taken for a broker's")
	}
}

func FuzzFind(f *testing.F) {
	f.Add(slices.Concat(fillerAt(0, 5000), recordAt(f, 5000), fillerAt(5001, 1)))
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, err := find(t.Context(), bytes.NewReader(raw), int64(len(raw)), true)
		for _, one := range c.fillers {
			if err != nil || !kafkawire.HasHidden(raw[one.at:one.at+one.size]) {
				t.Fatalf("no filler at %d: %v", one.at, err)
			}
		}
	})
}
