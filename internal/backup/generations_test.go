package backup

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/lifecycle"
	"lockstep/internal/sys/watch"
)

var testFolder = format.ClusterFolder("test", 1)

// Time passes in steps, and sometimes jumps a year ahead and back. Deletions fail halfway. Another cluster has the same id.
func TestNoPointWithinKeepIsDeleted(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	other := strings.Replace(format.Name{Generation: &format.Generation{ClusterFolder: testFolder, Number: 1}, Number: 1}.String(), testFolder, format.ClusterFolder("test", 2), 1)
	m.objects[other] = []byte("x")
	u, began := newUploader(a, w), w.nowMs
	const year = 365 * 24 * 3600 * 1000
	for step := range 60 {
		w.nowMs += testKeep.Milliseconds() / 7
		w.write(plain, nil)
		if step == 30 { // a clock jump that no majority confirms
			w.nowMs += year
			u = newUploader(a, unconfirmedClock{w})
			w.catchUp(u)
			w.maintain(u)
			w.nowMs -= year
			u = newUploader(a, w)
			continue
		}
		w.catchUp(u)
		calls := 0
		m.fail = func() error {
			calls++
			if calls > 5 && step%2 == 0 {
				return errAway
			}
			return nil
		}
		w.maintain(u) // the deletion continues in the next round
		m.fail = func() error { return nil }
		generations := must(a.List(t.Context(), testFolder)).Generations
		for ago := int64(0); ago <= testKeep.Milliseconds() && w.nowMs-ago > began+testKeep.Milliseconds()/7+1; ago += testKeep.Milliseconds() / 4 {
			at := time.UnixMilli(w.nowMs - ago)
			c, err := a.Choose(t.Context(), archive.Selector{At: at, DefaultFolder: testFolder})
			if err != nil || w.check(a, c.Chain) != nil || at.Sub(c.Chain[len(c.Chain)-1].Time()) > testKeep/3 {
				t.Fatalf("step %d, %d ms ago: %v, %v", step, ago, err, c)
			}
		}
		if len(generations) > 5 || step == 59 && len(generations) > 3 {
			t.Fatalf("step %d: %d generations", step, len(generations))
		}
	}
	if m.objects[other] == nil {
		t.Error("another cluster's object is gone")
	}
}

func TestOneNodesShortKeepDeletesNothing(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	u := newUploader(a, w)
	u.cfg.Reports = func() map[int32]Report { return map[int32]Report{2: {KeepMs: 100 * testKeep.Milliseconds()}} }
	for range 20 {
		w.nowMs += testKeep.Milliseconds() / 2
		w.write(plain, nil)
		w.catchUp(u)
		w.maintain(u)
	}
	if all := must(a.List(t.Context(), testFolder)).Generations; len(all) < 5 || all[0].Number != 1 {
		t.Errorf("%d generations from number %d on", len(all), all[0].Number)
	}
}

type restoringWorld struct {
	*world
	restoring bool
}

func (w *restoringWorld) Restoring(context.Context) (bool, error) { return w.restoring, nil }

func TestNothingExpiresBeforeARestoreHasFinished(t *testing.T) {
	w := &restoringWorld{world: newWorld(t, 1)}
	_, a := newMemoryStore()
	u := newUploader(a, w)
	for _, w.restoring = range []bool{true, false} {
		for range 10 {
			w.nowMs += testKeep.Milliseconds() / 2
			w.write(plain, nil)
			w.catchUp(u)
			w.maintain(u)
		}
		if first := must(a.List(t.Context(), testFolder)).Generations[0].Number; (first == 1) != w.restoring {
			t.Errorf("the oldest generation is %d, and a restore is unfinished: %t", first, w.restoring)
		}
	}
}

type unconfirmedClock struct{ *world }

func (w unconfirmedClock) Now() (time.Time, bool) {
	now, _ := w.world.Now()
	return now, false
}

func TestUploaderThatWasCutOffContinuesFromTheStore(t *testing.T) {
	for _, older := range []bool{false, true} { // without notes, only its own failed round makes it list the store
		for _, full := range []bool{false, true} {
			w := newWorld(t, 1)
			w.older = older
			_, a := newMemoryStore()
			link := &flakyLink{world: w}
			away, other := newUploader(a, link), newUploader(a, w)
			w.catchUp(away)
			w.catchUp(away)
			if link.cut = true; older {
				away.round(t.Context())
			}
			w.write(plain, nil)
			other.fullDue.Store(full)
			between := w.catchUp(other).point
			link.cut = false
			w.write(plain, nil)
			if last := w.catchUp(away).point; last.ParentID != between.ID {
				t.Errorf("%s does not follow %s", last, between)
			}
		}
	}
}

func TestOldGenerationContinuesDuringAFullCopy(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		for range 100 {
			w.write(plain, nil)
		}
		first := w.catchUp(u)
		u.cfg.BytesPerSecond = 100
		u.fullDue.Store(true)
		rounds := 0
		for o := (outcome{copying: true}); o.copying; rounds++ {
			w.write(plain, nil)
			if o = u.round(t.Context()); !o.complete || o.copying != (*o.point.Generation == *first.point.Generation) {
				t.Fatalf("%+v", o)
			}
			u = newUploader(a, w) // the new uploader finds both generations
			u.cfg.BytesPerSecond = 100
		}
		if rounds < 3 {
			t.Errorf("the rate let the copy end in %d rounds", rounds)
		}
	})
	w.checkAll(a)
}

// blockingStore is a store whose Put waits until the test releases it.
type blockingStore struct {
	*memoryStore
	back chan struct{}
}

func (h blockingStore) Put(ctx context.Context, name string, data []byte) error {
	select {
	case <-h.back:
		return h.memoryStore.Put(ctx, name, data)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// idleWorld is a world without activity, whose clock another goroutine may read.
type idleWorld struct{ *world }

func (idleWorld) Restoring(context.Context) (bool, error) { return false, nil }

func (idleWorld) Now() (time.Time, bool) { return time.Now(), true }

func TestUploaderWaitsForItsTurnAndForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m, a := newMemoryStore()
		h := blockingStore{m, make(chan struct{})}
		a.Store = h
		var reports watch.Value[map[int32]Report]
		reports.Set(map[int32]Report{1: {IntervalMs: 1, CompleteMs: 5}, 2: {IntervalMs: 1}})
		u := newUploader(a, idleWorld{w})
		u.cfg.Self, u.cfg.Reports = 2, reports.Get
		defer lifecycle.Start(u.Run).Stop()
		watch.Pause(t.Context(), time.Minute)
		if r := u.Report(); r.Uploading || r.CompleteMs != 5 || u.rounds.Load() != 0 {
			t.Errorf("beside node 1: %+v", r)
		}
		reports.Set(map[int32]Report{1: {}, 2: {IntervalMs: 1}})
		if _, err := u.BackUpNow(t.Context(), false); err == nil || u.Report().Problem == "" || u.Report().CompleteMs != 5 {
			t.Errorf("with a store that hangs: %v, %+v", err, u.Report())
		}
		close(h.back)
		asked := time.Now()
		taken, err := u.BackUpNow(t.Context(), false)
		watch.Pause(t.Context(), time.Minute)
		if r := u.Report(); err != nil || taken.Point == "" || r.CompleteMs < asked.UnixMilli() || r.OldestMs != taken.Time.UnixMilli() || r.VerifiedMs == 0 || r.Problem != "" {
			t.Errorf("%+v, %v, %+v", taken, err, r)
		}
	})
}

// The store may be unreachable from any node. Node 2 runs a build that does not hand the backup over.
func TestAnotherNodeUploadsIfOneCannotReachTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, nodes := newWorld(t, 1), map[int32]*Uploader{}
		m, _ := newMemoryStore()
		var away [4]atomic.Bool
		reports := func() map[int32]Report {
			return map[int32]Report{1: nodes[1].Report(), 3: nodes[3].Report()}
		}
		for _, id := range []int32{1, 3} {
			nodes[id] = newUploader(&archive.Archive{Store: unreachableStore{m, &away[id]}, Keys: testKeys}, lockedWorld{idleWorld{w}, &m.mu})
			nodes[id].cfg.Self, nodes[id].cfg.Reports = id, reports
		}
		away[1].Store(true)
		for _, u := range nodes {
			defer lifecycle.Start(u.Run).Stop()
		}
		expect := func(uploader int32, unreached bool) {
			t.Helper()
			watch.Pause(t.Context(), 2*time.Minute)
			r, other := nodes[uploader].Report(), nodes[4-uploader].Report()
			if announce.Uploader(reports()) != uploader || time.Since(time.UnixMilli(r.CompleteMs)) > time.Minute || (other.Unreached != "") != unreached {
				t.Fatalf("node %d should upload: %+v", uploader, reports())
			}
		}
		expect(3, true)
		away[1].Store(false)
		expect(3, false)
		away[3].Store(true)
		expect(1, true)
	})
}

type unreachableStore struct {
	*memoryStore
	away *atomic.Bool
}

func (s unreachableStore) List(ctx context.Context, folder string, visit func(string, int64)) error {
	if s.away.Load() {
		return errAway
	}
	return s.memoryStore.List(ctx, folder, visit)
}

func (s unreachableStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if s.away.Load() {
		return nil, errAway
	}
	return s.memoryStore.Get(ctx, name, offset, length)
}

// lockedWorld is a world without records that several uploaders may use concurrently.
type lockedWorld struct {
	idleWorld
	mu *sync.Mutex
}

func (l lockedWorld) Catalog(ctx context.Context) (*Catalog, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.idleWorld.Catalog(ctx)
}

func (l lockedWorld) Logs(ctx context.Context) (map[fsm.TP]Log, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.idleWorld.Logs(ctx)
}

func (l lockedWorld) CommitNotes(ctx context.Context, notes fsm.BackupNotes) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.idleWorld.CommitNotes(ctx, notes)
}
