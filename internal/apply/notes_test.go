package apply

import (
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"

	"lockstep/internal/watch"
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
	served := Batch{TP: tpA, Offset: w.want[tpA][len(w.want[tpA])-1].base, Index: w.heads[1].Index}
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
	told := make(chan error, 1)
	w.applier.WhenVisible(tpA, r.Offset+1, func(err error) { told <- err })
	if err := w.applier.file.Close(); err != nil {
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
		if err := w.applier.copied.PutTogether(tp, 1); err != nil {
			t.Fatal(err)
		}
		if err := w.applier.refusals.Put(tp, &storedRefusal{Batch: Batch{TP: tp, Index: 1}}); err != nil {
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
			if w.applier.copied.Has(tp) || w.applier.refusals.Has(tp) {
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
