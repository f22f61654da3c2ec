package apply

import (
	"errors"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"
	bolt "go.etcd.io/bbolt"

	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/watch"
)

// After a second quarantine, a node never reports a batch as missing that it served in between.
func TestBatchStatusAfterASecondQuarantine(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.applier.lane(tpA).startQuarantine("divergent: for the test")
	w.quarantined(tpA)
	if err := w.applier.Release(tpA); err != nil {
		t.Fatal(err)
	}
	w.back(tpA)
	w.settled()
	w.send(tpA, 2)
	w.settled()
	served := Batch{TP: tpA, Offset: w.want[tpA][len(w.want[tpA])-1].Base, Index: w.heads[1].Index}
	w.local.rawAppend(t, "a", 0, makeBatch(2, 5, 1)) // directly
	said := make(chan string, 1)
	w.commitSilently(1, w.appendCmd(tpA, 1, 20))
	w.applier.WhenVisible(tpA, w.end(tpA), func(error) { said <- w.applier.BatchStatus(served, 0) })
	w.logs[1].applied.Set(w.heads[1].Index)
	w.quarantined(tpA)
	if s := <-said; s == BatchMissing {
		t.Errorf("of what it served it says %s", s)
	}
}

// No goroutine learns that the broker accepted a refused batch before the stored refusal is
// deleted.
func TestAckWaitsUntilTheStoredRefusalIsDeleted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	r, cure := w.poison(tpA, 0)
	w.await("the refusal is stored", func() bool { return w.applier.notes.Refusals.Has(tpA) })
	told := make(chan error, 1)
	w.applier.WhenVisible(tpA, r.Offset+1, func(err error) { told <- err })
	if err := w.applier.notes.File.Close(); err != nil {
		t.Fatal(err)
	}
	cure()
	watch.Signal(w.applier.lane(tpA).requests.retryNow)
	if err := <-told; err == nil {
		t.Error("told that it is there")
	}
}

// The notes of all partitions of a closed topic are deleted in one write.
func TestNotesOfClosedPartitionsAreDeletedInOneWrite(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	var parts []int32
	for p := range int32(40) {
		parts = append(parts, p)
	}
	w.open(1, 1, "a", parts...)
	w.settled()
	for _, tp := range w.partitions() {
		if err := w.applier.notes.Copied.PutTogether(tp, 1); err != nil {
			t.Fatal(err)
		}
		if err := w.applier.notes.Refusals.Put(tp, &notes.Refusal{TP: tp, Index: 1}); err != nil {
			t.Fatal(err)
		}
	}
	w.stop()
	closed, before := w.partitions(), w.writes()
	w.start()
	w.settled()
	w.closeTopic(1, 1)
	w.await("all are forgotten", func() bool {
		for _, tp := range closed {
			if w.applier.notes.Copied.Has(tp) || w.applier.notes.Refusals.Has(tp) {
				return false
			}
		}
		return true
	})
	w.stop()
	if n := w.writes() - before; n > 16 { // with one write for each table at the start
		t.Errorf("%d writes for %d partitions", n, len(closed))
	}
	w.start()
}

// writes counts the writes to the file of a stopped applier.
func (w *world) writes() (n int) {
	w.t.Helper()
	db, err := bolt.Open(filepath.Join(w.cfg.DataDir, "bindings.db"), 0, &bolt.Options{ReadOnly: true})
	if err != nil {
		w.t.Fatal(err)
	}
	defer db.Close()
	if err := db.View(func(tx *bolt.Tx) error { n = tx.ID(); return nil }); err != nil {
		w.t.Fatal(err)
	}
	return n
}

// A file as format version 1 has it. If a table or a field got another name, a node would forget
// what it says.
func TestNotesOfFormatVersion1(t *testing.T) {
	const topic, partition = "\x00\x00\x00\x00\x00\x00\x00\x01", "\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00"
	dir := t.TempDir()
	db, err := bolt.Open(filepath.Join(dir, "bindings.db"), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range [][3]string{
		{"bindings", topic, `{"name":"a","uuid":[1,2,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"gone":true,"told":true}`},
		{"compacted", partition, `true`},
		{"cuts", partition, `[{"index":7,"offset":3}]`},
		{"turned-away", partition, `{"offset":3,"index":6,"as":{"hash":1,"sequence":3,"code":87}}`},
		{"wholes", partition, "\x00\x00\x00\x00\x00\x00\x00\x09"},
		{"quarantine", partition, `{"reason":"divergent","from":8}`},
		{"rebuild", topic, ""},
	} {
		if err := db.Update(func(tx *bolt.Tx) error {
			b, err := tx.CreateBucket([]byte(row[0]))
			if err != nil {
				return err
			}
			return b.Put([]byte(row[1]), []byte(row[2]))
		}); err != nil {
			t.Fatal(err)
		}
	}
	a := wire(Config{DataDir: dir, Logger: hclog.NewNullLogger()})
	if err := errors.Join(db.Close(), a.Open(nil)); err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	binding, _ := a.topics.Binding(1)
	cuts, _ := a.notes.Truncations.Get(tpA)
	refused, _ := a.notes.Refusals.Get(tpA)
	copied, _ := a.notes.Copied.Get(tpA)
	quarantine, _ := a.notes.Quarantines.Get(tpA)
	got := []any{binding, a.topics.Compacted(1), cuts, refused, copied, quarantine, a.notes.Quarantines.Rebuilding(1)}
	want := []any{topics.Binding{Name: "a", UUID: [16]byte{1, 2}, Gone: true, HasCleanupPolicy: true}, true, backlog.Truncations{{Index: 7, Offset: 3}},
		&notes.Refusal{Offset: 3, Index: 6, Details: &notes.RefusalDetails{Hash: 1, Sequence: 3, Code: 87}}, uint64(9), store.Quarantine{Reason: "divergent", From: 8}, true}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, want %+v", got, want)
	}
}
