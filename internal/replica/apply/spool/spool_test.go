package spool

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/testkit/samples"
	"lockstep/kafkawire"
)

var orders = fsm.TP{Topic: 7}

// world is a Raft log with one command in each entry. The first opens orders.
type world struct {
	*Spool
	t           *testing.T
	entries     [][]byte
	truncations backlog.Truncations
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, Spool: &Spool{dir: filepath.Join(t.TempDir(), "spool", "group-1")}}
	w.reopen()
	w.commit(fsm.Control(fsm.KindOpen, fsm.Open{Topic: orders.Topic, Name: "orders", Total: 1, Partitions: []int32{0}}))
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) reopen() {
	var err error
	w.Spool, err = Open(w.dir)
	w.must(err)
}

func (w *world) commit(commands ...fsm.Command) {
	for i := range commands {
		w.entries = append(w.entries, fsm.EncodeEntry(1, commands[i:i+1]))
	}
}

func (w *world) send(batches, bytes int) {
	for range batches {
		b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: int64(len(w.entries)), Payload: make([]byte, bytes)}}, -1, -1, -1)
		w.must(err)
		w.commit(fsm.AppendCommand(orders, b))
	}
}

// at returns the state after an entry, and the items up to there.
func (w *world) at(index int) (g *fsm.Group, items []backlog.Item) {
	g = fsm.NewGroup(1)
	for _, data := range w.entries[:index] {
		applied, err := g.Apply(g.Index+1, data)
		w.must(err)
		for i := range applied.Items {
			if it := backlog.Committed(&applied.Items[i]); !w.truncations.Removed(&it) {
				items = append(items, it)
			}
		}
	}
	return g, items
}

func (w *world) save(after, last int) {
	w.t.Helper()
	g, _ := w.at(after)
	entries := Entries{State: g, Last: uint64(last), Entry: func(index uint64) ([]byte, error) { return w.entries[index-1], nil }}
	w.must(w.Save(w.t.Context(), entries, []Partition{{orders, w.truncations.After(g.Partitions[orders], g.Index), w.truncations}}))
}

func (w *world) read(last int) (start point, items []backlog.Item, err error) {
	g, _ := w.at(last)
	r, err := w.Read(0, g.Partitions[orders])
	if err != nil {
		return start, nil, err
	}
	defer r.Close()

	for {
		it, err := r.Next()
		if errors.Is(err, io.EOF) {
			return endOf(r.Start), items, nil
		}
		if err != nil {
			return start, nil, err
		}
		items = append(items, it)
	}
}

// has checks that the spool returns the items after one entry and up to another, also after a restart.
func (w *world) has(after, last int) {
	w.t.Helper()
	g, earlier := w.at(after)
	_, all := w.at(last)
	for range 2 {
		start, got, err := w.read(last)
		w.must(err)
		if start != endOf(g.Partitions[orders]) || !reflect.DeepEqual(got, all[len(earlier):]) {
			w.t.Fatalf("%d items from %v are not those of entries %d to %d", len(got), start, after+1, last)
		}
		w.reopen()
	}
}

func TestEveryKindOfItemIsKept(t *testing.T) {
	samples.EachKind(t, orders, func(t *testing.T, kind partlog.Kind, commands []fsm.Command) {
		w := newWorld(t)
		if kind.Committed() {
			w.commit(commands...)
		}
		w.send(1, 10)

		for after := len(w.entries) - 1; after > 0; after-- { // also from inside a transaction
			w.save(after, len(w.entries))
			w.has(after, len(w.entries))
		}
	})
}

// A restart may find an older checkpoint than the spool's end, and a write that ended anywhere.
func TestSaveIsRepeatedAfterACrash(t *testing.T) {
	w := newWorld(t)
	w.send(9, 10)
	w.save(2, 6)
	synced := w.get(orders)[0]
	w.save(6, 10)

	for size := w.Bytes(); size >= synced.size; size -= 97 {
		w.must(os.Truncate(synced.path(), size))
		w.reopen()
		w.has(2, 6)
		w.save(4, 10)
		w.has(2, 10)
	}
}

func TestDamageIsNeverReturned(t *testing.T) {
	w := newWorld(t)
	w.send(3, 10)
	w.save(2, 4)
	path := w.get(orders)[0].path()
	raw, err := os.ReadFile(path)
	w.must(err)

	for i := range raw {
		raw[i] ^= 0x40
		w.must(os.WriteFile(path, raw, 0o600))
		raw[i] ^= 0x40
		if _, _, err := w.read(4); !errors.Is(err, errDamaged) {
			t.Fatalf("with byte %d changed: %v", i, err)
		}
	}
}

func TestTruncatedBatchesAreReplaced(t *testing.T) {
	w := newWorld(t)
	w.send(5, 10)
	w.save(2, 5)

	kept, _ := w.at(3)
	hash := kept.Partitions[orders].Hash
	w.commit(fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: orders, Index: 4, Offset: 2, Sequence: 2, Hash: hash}))
	w.send(2, 10)
	if _, _, err := w.read(9); !errors.Is(err, ErrNotSpooled) {
		t.Fatalf("other batches at the same offsets: %v", err)
	}

	w.truncations = backlog.Truncations{{Index: 7, Offset: 2, Sequence: 2, Hash: hash, Known: true}}
	w.save(5, 9)
	w.has(2, 9)
}

func TestSpaceIsFreedBySegments(t *testing.T) {
	w := newWorld(t)
	w.send(4, segmentBytes/4)
	w.send(4, 10)
	w.save(1, 5)
	w.save(5, 7)

	w.must(w.Release(map[fsm.TP]int64{orders: 3}))
	w.has(1, 7)
	w.must(w.Release(map[fsm.TP]int64{orders: 4}))
	w.has(5, 7)
	w.save(8, 9) // an entry was given up, so the earlier ones lead nowhere
	w.has(8, 9)

	w.must(w.Release(nil))
	if files, err := os.ReadDir(w.dir); err != nil || len(files) > 0 || w.Bytes() != 0 {
		t.Errorf("%d bytes in %v are left: %v", w.Bytes(), files, err)
	}
}

func TestFailedSaveGivesItsSpaceBack(t *testing.T) {
	w := newWorld(t)
	w.send(1, 10)
	w.send(2, bufferBytes/2)
	w.save(1, 2)

	g, _ := w.at(2)
	entries := Entries{State: g, Last: 5, Entry: func(index uint64) ([]byte, error) {
		if index == 5 {
			return nil, io.ErrUnexpectedEOF
		}
		return w.entries[index-1], nil
	}}
	if w.Save(t.Context(), entries, []Partition{{TP: orders, Start: g.Partitions[orders]}}) == nil {
		t.Fatal("an unreadable entry was saved")
	}

	info, err := os.Stat(w.get(orders)[0].path())
	w.must(err)
	if info.Size() != w.Bytes() {
		t.Errorf("the file has %d bytes, of which %d are counted", info.Size(), w.Bytes())
	}
	w.has(1, 2)
}

func TestSaveGoesOnFromInsideADeletedFile(t *testing.T) {
	w := newWorld(t)
	w.send(5, 10)
	w.save(1, 4)
	w.must(os.RemoveAll(w.dir))

	w.save(3, 6)
	w.has(3, 6)
}

func FuzzDecodeItem(f *testing.F) {
	seed, _ := appendItem(nil, &backlog.Item{Count: 1, Batch: make([]byte, 70)})
	f.Add(seed[frameHeadBytes:])
	f.Fuzz(func(t *testing.T, payload []byte) {
		it, err := decodeItem(payload)
		if err != nil {
			return
		}
		if again, err := appendItem(nil, &it); err != nil || string(again[frameHeadBytes:]) != string(payload) {
			t.Errorf("the item that ends at %v is encoded differently: %v", after(&it), err)
		}
	})
}
