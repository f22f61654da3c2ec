package store

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"lockstep/fsm"
)

func openFile(t *testing.T) *File {
	t.Helper()
	f, err := Open(filepath.Join(t.TempDir(), "bindings.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// contents returns a table as it is on disk.
func contents(t *testing.T, f *File, name string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	must(t, f.db.Each(name, func(k, v []byte) error { all[string(k)] = string(v); return nil }))
	return all
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The bytes are those of format version 1.
func TestStoredBytes(t *testing.T) {
	const topic, partition = "\x00\x00\x00\x00\x00\x00\x01\x02", "\x00\x00\x00\x00\x00\x00\x01\x02\x00\x00\x00\x03"
	f, tp := openFile(t), fsm.TP{Topic: 258, Partition: 3}
	numbers, err := OpenTable[fsm.TP](f, "numbers", Binary[uint64]())
	must(t, err)
	must(t, numbers.PutTogether(tp, 9))
	texts, err := OpenTable[uint64](f, "texts", JSON[[]string]())
	must(t, err)
	must(t, texts.Put(258, []string{"a"}))
	q, err := OpenQuarantines(f)
	must(t, err)
	must(t, q.BeginRebuild(258))
	for name, want := range map[string]map[string]string{
		"numbers": {partition: "\x00\x00\x00\x00\x00\x00\x00\x09"},
		"texts":   {topic: `["a"]`},
		"rebuild": {topic: ""},
	} {
		if got := contents(t, f, name); !maps.Equal(got, want) {
			t.Errorf("table %s has %q, want %q", name, got, want)
		}
	}
	numbers, err = OpenTable[fsm.TP](f, "numbers", Binary[uint64]())
	must(t, err)
	if n, _ := numbers.Get(tp); n != 9 {
		t.Errorf("read %d, want 9", n)
	}
	if _, err := OpenTable[uint64](f, "numbers", Binary[uint64]()); err == nil {
		t.Error("a key of 12 bytes was read as a topic")
	}
}

func TestFailedWriteChangesNothing(t *testing.T) {
	f := openFile(t)
	table, err := OpenTable[uint64](f, "t", JSON[bool]())
	must(t, err)
	must(t, table.Put(1, true))
	must(t, f.Close())
	if table.Put(2, true) == nil || table.Delete(1) == nil || table.Has(2) || !table.Has(1) {
		t.Errorf("after writes to a closed file the table has %v", maps.Collect(table.All()))
	}
}

func TestQuarantineHoldsThoughItCannotBeStored(t *testing.T) {
	f, tp := openFile(t), fsm.TP{Topic: 1}
	q, err := OpenQuarantines(f)
	must(t, err)
	must(t, f.Close())
	if _, _, err := q.Begin(tp, "first", 5, Kept{}); err == nil {
		t.Error("no error from a closed file")
	}
	if v, known, _ := q.Begin(tp, "second", 7, Kept{}); !known || v.Reason != "first" || v.From != 5 {
		t.Errorf("the quarantine is %+v, known: %t", v, known)
	}
}

func TestEndTopicLeavesOtherTopics(t *testing.T) {
	f := openFile(t)
	q, err := OpenQuarantines(f)
	must(t, err)
	for _, tp := range []fsm.TP{{Topic: 1}, {Topic: 1, Partition: 1}, {Topic: 2}} {
		_, _, err := q.Begin(tp, "wrong", 0, Kept{})
		must(t, err)
	}
	must(t, q.BeginRebuild(1))
	must(t, q.BeginRebuild(3))
	must(t, q.EndTopic(1))
	restarted, err := OpenQuarantines(f)
	must(t, err)
	if want := []uint64{2, 3}; !slices.Equal(q.Topics(), want) || !slices.Equal(restarted.Topics(), want) {
		t.Errorf("topics are %v, and %v after a restart; want %v", q.Topics(), restarted.Topics(), want)
	}
}
