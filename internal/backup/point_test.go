package backup

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

func TestNothingIsWrittenOrReadWhileNothingChanges(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.steps(100)
	first := w.catchUp(newUploader(a, w))
	objects, reads := len(m.objects), w.reads
	w.nowMs += idlePointInterval.Milliseconds() / 2
	if next := w.catchUp(newUploader(a, w)); next.point.String() != first.point.String() || len(m.objects) != objects || w.reads != reads {
		t.Errorf("the next uploader names %s after %s, with %d more objects and %d reads", next.point, first.point, len(m.objects)-objects, w.reads-reads)
	}
}

// The store alone must distinguish an idle cluster from a stopped backup. The hourly points must not cause a full copy.
func TestIdleClusterStoresAPointEveryHour(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.steps(100)
	first := w.catchUp(newUploader(a, w)).point
	for hour := range int64(5) {
		w.nowMs += idlePointInterval.Milliseconds()
		if p := w.catchUp(newUploader(a, w)).point; *p.Generation != *first.Generation || p.Number != first.Number+hour+1 {
			t.Fatalf("%s follows %s", p, first)
		}
	}
	w.checkAll(a)
	r, now := must(a.Verify(t.Context(), "", func(int64, int64, string) {})), time.UnixMilli(w.nowMs)
	if fresh, old := r.Evaluate(now, time.Hour), r.Evaluate(now.Add(2*time.Hour), time.Hour); fresh != nil || old == nil || r.Evaluate(now.Add(2*time.Hour), 0) != nil {
		t.Errorf("verify says %v at once, and %v after two hours", fresh, old)
	}
}

// A consumer commits, and deletes what it has read. The point has the consumer's earlier offset.
func TestDeletionDuringAPoint(t *testing.T) {
	for name, cluster := range map[string]func(*world, func()) Cluster{
		"before the records are read":       func(w *world, purge func()) Cluster { w.meanwhile = purge; return w },
		"before the log ends are asked for": func(w *world, purge func()) Cluster { return purgingWorld{w, purge} },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			_, a := newMemoryStore()
			w.write(plain, nil)
			w.catchUp(newUploader(a, w))
			w.write(plain, nil)
			u := newUploader(a, cluster(w, func() { w.logs[plain].start = w.logs[plain].end.Offset }))
			first := u.round(t.Context())
			if w.meanwhile != nil && (first.complete || !strings.Contains(u.Report().Problem, "plain/0: records were deleted")) {
				t.Errorf("%+v", u.Report())
			}
			w.write(plain, nil)
			u.round(t.Context())
			w.catchUp(u)
			w.checkAll(a)
		})
	}
}

// purgingWorld is a world in which records are deleted between the reads of catalog and log ends.
type purgingWorld struct {
	*world
	purge func()
}

func (p purgingWorld) Logs(ctx context.Context) (map[fsm.TP]Log, error) {
	p.purge()
	return p.world.Logs(ctx)
}

// slowStore is a store that takes some time for each object, and counts concurrent uploads.
type slowStore struct {
	*memoryStore
	now, most *atomic.Int32
	early     *atomic.Bool // a complete point came before its parent was stored
}

func (s slowStore) Put(ctx context.Context, name string, data []byte) error {
	n := s.now.Add(1)
	defer s.now.Add(-1)
	s.most.Store(max(s.most.Load(), n))
	if n > 1 && strings.HasSuffix(name, ".complete") {
		s.early.Store(true)
	}
	watch.Pause(ctx, 50*time.Millisecond)
	return s.memoryStore.Put(ctx, name, data)
}

func TestSeveralObjectsAreInFlight(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	s := slowStore{m, new(atomic.Int32), new(atomic.Int32), new(atomic.Bool)}
	a.Store = s
	w.simulate(func(*testing.T) {
		for range 400 {
			w.write(plain, nil)
		}
		w.catchUp(newUploader(a, w))
	})
	w.checkAll(a)
	if s.most.Load() != format.MaxInFlight || s.early.Load() {
		t.Errorf("%d objects at once; a complete point beside others: %v", s.most.Load(), s.early.Load())
	}
}

func TestClusterWithoutTopicsWritesNothing(t *testing.T) {
	w := newWorld(t, 1)
	clear(w.topics)
	m, a := newMemoryStore()
	if o := w.catchUp(newUploader(a, w)); o.point.Number != 0 || len(m.objects) != 0 {
		t.Errorf("%+v, %d objects", o, len(m.objects))
	}
}

var plain = fsm.TP{Topic: 1}

func TestRetentionThatPassesTheUploaderIsCounted(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	u := newUploader(a, w)
	w.write(plain, nil)
	w.catchUp(u)
	stored := w.logs[plain].end.Offset
	for range 5 {
		w.write(plain, nil)
	}
	w.logs[plain].start = stored + 4
	w.catchUp(u)
	w.checkAll(a)
	if u.Report().Unstored != 4 {
		t.Errorf("%+v", u.Report())
	}
}

// One broker has different records from the committed ones, with valid checksums.
func TestBrokerWithDifferentRecordsIsRejected(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		w.write(plain, nil)
		w.catchUp(u)
		w.editStretch = func(node int32, s *repair.Stretch) {
			if b, _, err := kafkawire.ParseBatch(s.Batches); err == nil && node == 1 {
				b[len(b)-2] ^= 1
				kafkawire.SetProducer(b, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
			}
		}
		w.write(plain, nil)
		w.down[2] = true
		if o := u.round(t.Context()); o.complete || !strings.Contains(u.Report().Problem, "plain/0: the batches of node 1 are not those") {
			t.Errorf("%+v, %+v", o, u.Report())
		}
		w.down[2] = false
		watch.Pause(t.Context(), time.Minute)
		w.catchUp(u)
	})
	w.checkAll(a)
}

// The log reaches the same end offset again, with different records.
func TestRolledBackLogIsReadAgain(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	u, brief := newUploader(a, w), fsm.TP{Topic: 2}
	before := *w.logs[brief]
	w.write(brief, nil)
	w.catchUp(u)
	w.catchUp(u) // this does not list the store, which would make the uploader switch folders
	*w.logs[brief] = before
	w.write(brief, nil)
	w.catchUp(u)
	if err := w.check(a, w.lastPoint(a)); err != nil {
		t.Error(err)
	}
}

// unreadableWorld is a world in which one partition cannot be read.
type unreadableWorld struct{ *world }

func (w unreadableWorld) Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	if tp == plain {
		<-ctx.Done()
		return repair.Stretch{}, ctx.Err()
	}
	return w.world.Read(ctx, node, tp, from)
}

func TestUnreadablePartitionDoesNotBlockOthers(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		w.write(plain, nil)
		for range 10 {
			w.write(fsm.TP{Topic: 3}, nil)
		}
		u := newUploader(a, unreadableWorld{w})
		for range 2 { // the first round spends its time on the unreadable partition
			u.round(t.Context())
		}
		if _, err := a.Choose(t.Context(), archive.Selector{}); err == nil || !strings.Contains(u.Report().Problem, "plain/0") {
			t.Errorf("%v, %+v", err, u.Report())
		}
		if _, err := a.Choose(t.Context(), archive.Selector{Topic: "plain"}); err == nil {
			t.Error("half a topic can be restored")
		}
		if _, err := a.Choose(t.Context(), archive.Selector{Topic: "table"}); err != nil {
			t.Error(err)
		}
	})
	w.checkAll(a)
}

func TestStateIsReadFromTheLastSnapshot(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	u := newUploader(a, w)
	for range format.SnapshotEvery + 2 {
		w.write(plain, nil)
		w.catchUp(u)
	}
	chain := w.lastPoint(a)
	if err := w.check(a, chain); err != nil {
		t.Fatal(err)
	}
	clear(m.objects[chain[format.SnapshotEvery-1].String()])
	if s, err := a.State(t.Context(), chain); err != nil || len(s.Topics) != 3 || len(s.Partitions) != 4 {
		t.Errorf("%+v, %v", s, err)
	}
}
