package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
	"lockstep/internal/backup/store"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

var testKeys = format.Keys{"a key for tests, and for nothing else at all"}

// memoryStore is an in-memory store with injectable failures. The real stores have their own tests.
type memoryStore struct {
	mu      sync.Mutex
	objects map[string][]byte
	// fail is called before and after each change.
	fail       func() error
	unreadable string // the name of an object that cannot be read
}

func (m *memoryStore) change(do func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.fail(); err != nil {
		return err
	}
	do()
	return m.fail()
}

func (m *memoryStore) Put(_ context.Context, name string, data []byte) error {
	return m.change(func() {
		if m.objects[name] != nil {
			panic("written twice: " + name)
		}
		m.objects[name] = slices.Clone(data)
	})
}

func (m *memoryStore) Delete(_ context.Context, name string) error {
	return m.change(func() { delete(m.objects, name) })
}

func (m *memoryStore) Get(_ context.Context, name string, offset, length int64) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, there := m.objects[name]
	if !there {
		return nil, store.ErrNotFound
	}
	if name == m.unreadable {
		return nil, store.ErrUnreadable
	}
	size := int64(len(data))
	return slices.Clone(data[min(offset, size):min(offset+length, size)]), nil
}

func (m *memoryStore) List(_ context.Context, folder string, visit func(string, int64)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, data := range m.objects {
		if folder == "" || strings.HasPrefix(name, folder+"/") {
			visit(name, int64(len(data)))
		}
	}
	return nil
}

func newMemoryStore() (*memoryStore, *archive.Archive) {
	m := &memoryStore{objects: map[string][]byte{}, fail: func() error { return nil }}
	return m, &archive.Archive{Store: m, Keys: testKeys}
}

var errAway = errors.New("the store is away")

const testKeep = time.Hour

func newUploader(a *archive.Archive, c Cluster) *Uploader {
	u := New(Config{Self: 1, Interval: 10 * time.Second, Keep: testKeep, Logger: hclog.NewNullLogger(), objectBytes: 2 << 10, StoreID: "memory",
		Reports: func() map[int32]Report { return map[int32]Report{1: {IntervalMs: 1}} }}, a, c)
	u.updateReport(func(r *Report) { r.Uploading = true })
	return u
}

// catchUp pauses the world, and runs rounds until the backup is current. A compacted partition may need a second round.
func (w *world) catchUp(u *Uploader) outcome {
	w.t.Helper()
	busy := w.busy
	defer func() { w.busy = busy }()
	w.busy = 0
	o := u.round(w.t.Context())
	if o.hasMoreToRead || o.missedRecords {
		o = u.round(w.t.Context())
	}
	if !o.complete || o.copying {
		w.t.Fatalf("no complete point in a cluster that stands still: %+v", o)
	}
	return o
}

// maintain lists the store, and lets the maintainer do all work that is due.
func (w *world) maintain(u *Uploader) outcome {
	u.listingDue.Store(true)
	o := u.round(w.t.Context())
	for c := u.maintainer.listing.Get(); c != nil && u.maintainer.step(w.t.Context(), c); {
	}
	return o
}

// advanceTime lets simulated time pass.
func (w *world) advanceTime(d time.Duration) {
	w.nowMs += d.Milliseconds()
	watch.Pause(w.t.Context(), d)
}

// lastPoint returns the chain that restore --all takes.
func (w *world) lastPoint(a *archive.Archive) []archive.Point {
	w.t.Helper()
	c, err := a.Choose(w.t.Context(), archive.Selector{})
	if err != nil {
		w.t.Fatal(err)
	}
	return c.Chain
}

// restored returns the records of the topics that are fully stored at the end of a chain.
func restored(ctx context.Context, a *archive.Archive, chain []archive.Point) (*format.State, map[format.TP][]record, error) {
	s, err := a.State(ctx, chain)
	if err != nil {
		return nil, nil, err
	}
	got, err := replayed(ctx, a, []archive.Source{archive.SourceOf(chain, s)}, s)
	return s, got, err
}

// replayed returns the records of the sources, for the topics that are fully stored in s.
func replayed(ctx context.Context, a *archive.Archive, sources []archive.Source, s *format.State) (map[format.TP][]record, error) {
	logs, got := map[format.TP]*restore.Log{}, map[format.TP][]record{}
	for at := range s.Partitions {
		if !s.FullyStored(at.Topic) {
			continue
		}
		end := int64(0)
		got[at] = nil
		logs[at] = &restore.Log{Append: func(it partlog.Item) error {
			if it.Base != end || !it.ByCopyProducer() || partlog.OfTransaction(it.Batch) || !it.Batch.ChecksumOK() || !partlog.IsComplete(it.Batch) {
				return fmt.Errorf("a broker would not take %+v at offset %d", it.Header, end)
			}
			if end = it.End(); it.Kind == partlog.Filler {
				return nil
			}
			return kafkawire.VisitRecords(it.Batch, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
				got[at] = append(got[at], record{it.Base + int64(r.OffsetDelta), string(r.Key), string(r.Value)})
				return true
			})
		}}
	}
	return got, restore.Replay(ctx, a, sources, s, logs, func(int64) {})
}

func lastValues(records []record) map[string]record {
	last := map[string]record{}
	for _, r := range records {
		if last[r.Key] = r; r.Value == "" {
			delete(last, r.Key)
		}
	}
	return last
}

// check restores the point at the end of a chain. It returns the store's error, and fails the test if
// anything wrong is restored.
func (w *world) check(a *archive.Archive, chain []archive.Point) error {
	t, p := w.t, chain[len(chain)-1]
	t.Helper()
	s, got, err := restored(t.Context(), a, chain)
	if err != nil {
		return err
	}
	if o := s.Offsets[bankOffset]; o != (format.Offset{Offset: w.truths[p.TimeMs].commits, Metadata: "\xfe"}) || s.Complete() != p.Complete {
		t.Fatalf("a wrong point: %s has the offset %+v, and complete is %v", p, o, s.Complete())
	}
	for at, records := range got {
		part := s.Partitions[at]
		want := w.want(fsm.TP(at), part.Start, p.TimeMs)
		right := slices.Equal(records, want)
		if s.Topics[at.Topic].Config != nil {
			right = maps.Equal(lastValues(records), lastValues(want)) && !slices.ContainsFunc(records, func(r record) bool { return !slices.Contains(want, r) })
		}
		if !right || part.Start > w.truths[p.TimeMs].starts[fsm.TP(at)] || part.End != w.truths[p.TimeMs].ends[fsm.TP(at)] {
			t.Fatalf("a wrong point: %s, partition %v, %+v has\n%v, want\n%v", p, at, part, records, want)
		}
	}
	return nil
}

// checkAll checks every point, and returns how many are complete.
func (w *world) checkAll(a *archive.Archive) (complete int) {
	w.t.Helper()
	for _, g := range must(a.List(w.t.Context(), "")).Generations {
		for _, p := range g.Points {
			if err := w.check(a, must(g.Chain(p))); err != nil {
				w.t.Fatal(err)
			}
			if p.Complete {
				complete++
			}
		}
	}
	return complete
}

// simulate runs the world in simulated time. Points are checked afterwards: the decompressors of package
// kafkawire are shared, and cannot pass from one bubble to another.
func (w *world) simulate(run func(t *testing.T)) {
	outer := w.t
	defer func() { w.t = outer }()
	synctest.Test(outer.(*testing.T), func(t *testing.T) {
		w.t = t
		run(t)
	})
}
