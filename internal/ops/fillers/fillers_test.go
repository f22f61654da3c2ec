package fillers

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lockstep/kafkawire"
)

func logFile(t testing.TB) []byte {
	// A client's record may have a filler's time, but not its key as well.
	record, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 1, Payload: []byte("\x02k\x02v\x00")}}, 1<<61, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	return slices.Concat(kafkawire.AppendFiller(nil, 5000, 1<<61, 0, 0), record, kafkawire.AppendFiller(nil, 1, 1<<61, 0, 0), record, record[:30])
}

func TestFillersAreEmptied(t *testing.T) {
	dir, raw, then := t.TempDir(), logFile(t), time.Unix(1_700_000_000, 0)
	run := func() (Result, error) { return Empty(t.Context(), dir, func(int, int) {}) }
	if _, err := run(); err == nil {
		t.Error("any directory is taken for a broker's")
	}
	files := map[string][]byte{"meta.properties": nil, "a-0/0.log": raw, "a-0/0.index": nil, "a-0/0.timeindex": nil, "a-0/0.txnindex": nil,
		"b-0/0.log": make([]byte, 200), "b-0/0.index": nil}
	for name, content := range files {
		path := filepath.Join(dir, name)
		if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, content, 0o640) != nil || os.Chtimes(path, then, then) != nil {
			t.Fatal("cannot write", name)
		}
	}
	for _, want := range []Result{{dir, 1, 2}, {dir, 0, 0}} {
		if got, err := run(); err != nil || got != want {
			t.Fatalf("%+v, %v; want %+v", got, err, want)
		}
	}
	log := filepath.Join(dir, "a-0/0.log")
	got, _ := os.ReadFile(log)
	if info, _ := os.Stat(log); !bytes.Equal(got, kafkawire.HideFillers(raw)) || !info.ModTime().Equal(then) {
		t.Errorf("the segment has %d bytes of %d, and the time %s", len(got), len(raw), info.ModTime())
	}
	left, _ := filepath.Glob(filepath.Join(dir, "*-0/*"))
	for i := range left {
		left[i], _ = filepath.Rel(dir, left[i])
	}
	if want := []string{"a-0/0.log", "a-0/0.txnindex", "b-0/0.index", "b-0/0.log"}; !slices.Equal(left, want) {
		t.Errorf("files %v, want %v", left, want)
	}
}

func TestAFillerStaysInItsTransaction(t *testing.T) {
	raw := kafkawire.AppendFiller(nil, 3, 1<<62, 8, 5)
	kafkawire.MarkTransactional(raw)
	found, err := find(t.Context(), bytes.NewReader(raw), int64(len(raw)))
	if err != nil || len(found) != 1 {
		t.Fatalf("%d fillers, %v", len(found), err)
	}
	if b := kafkawire.Batch(found[0].emptied); b.Count() != 0 || !b.IsTransactional() || !b.ChecksumOK() {
		t.Errorf("emptied to %x", b)
	}
}

func FuzzFind(f *testing.F) {
	f.Add(logFile(f))
	f.Fuzz(func(t *testing.T, raw []byte) {
		found, err := find(t.Context(), bytes.NewReader(raw), int64(len(raw)))
		for _, one := range found {
			if err != nil || !kafkawire.HasFiller(raw[one.at:one.at+one.size]) {
				t.Fatalf("no filler at %d: %v", one.at, err)
			}
		}
	})
}
