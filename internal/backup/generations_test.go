package backup

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/watch"
)

var testFolder = format.ClusterFolder("test", 1)

// Time passes in steps, and at times jumps by a year and back. Deletions fail half way. Another cluster
// has the same id.
func TestNoPointWithinKeepIsDeleted(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	other := strings.Replace(format.Name{Generation: &format.Generation{Cluster: testFolder, Number: 1}, Number: 1}.String(), testFolder, format.ClusterFolder("test", 2), 1)
	m.objects[other] = []byte("x")
	u, began := newUploader(a, w), w.nowMs
	const year = 365 * 24 * 3600 * 1000
	for step := range 60 {
		w.nowMs += testKeep.Milliseconds() / 7
		w.write(plain, nil)
		if step == 30 { // one that no majority vouches for
			w.nowMs += year
			u = newUploader(a, unvouched{w})
			w.settle(u)
			if err := u.tidy(t.Context(), testFolder); err != nil {
				t.Fatal(err)
			}
			w.nowMs -= year
			u = newUploader(a, w)
			continue
		}
		w.settle(u)
		calls := 0
		m.fail = func() error {
			if calls++; calls > 5 && step%2 == 0 {
				return errAway
			}
			return nil
		}
		_ = u.tidy(t.Context(), testFolder) // it goes on the next time
		m.fail = func() error { return nil }
		generations := must(a.List(t.Context(), testFolder)).Generations
		for ago := int64(0); ago <= testKeep.Milliseconds() && w.nowMs-ago > began+testKeep.Milliseconds()/7+1; ago += testKeep.Milliseconds() / 4 {
			at := time.UnixMilli(w.nowMs - ago)
			chain, err := archive.ForAll(generations, at, true)
			if err != nil || w.check(a, chain) != nil || at.Sub(chain[len(chain)-1].Time()) > testKeep/3 {
				t.Fatalf("step %d, %d ms ago: %v, %v", step, ago, err, chain)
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
	_, a := newMemory()
	u := newUploader(a, w)
	u.cfg.Reports = func() map[int32]Report { return map[int32]Report{2: {KeepMs: 100 * testKeep.Milliseconds()}} }
	for range 20 {
		w.nowMs += testKeep.Milliseconds() / 2
		w.write(plain, nil)
		w.settle(u)
		if err := u.tidy(t.Context(), testFolder); err != nil {
			t.Fatal(err)
		}
	}
	if all := must(a.List(t.Context(), testFolder)).Generations; len(all) < 5 || all[0].Number != 1 {
		t.Errorf("%d generations from number %d on", len(all), all[0].Number)
	}
}

type unvouched struct{ *world }

func (w unvouched) Now() (time.Time, bool) {
	now, _ := w.world.Now()
	return now, false
}

func TestNewGenerationBegins(t *testing.T) {
	for name, change := range map[string]func(*world, *memory, *Uploader, outcome) *Uploader{
		"after a recovery":      func(w *world, _ *memory, u *Uploader, _ outcome) *Uploader { w.recovery++; return u },
		"with an older catalog": func(w *world, _ *memory, u *Uploader, _ outcome) *Uploader { w.version--; return u },
		"when the store has lost an object": func(w *world, m *memory, u *Uploader, o outcome) *Uploader {
			delete(m.objects, o.point.String())
			if err := u.tidy(w.t.Context(), testFolder); err != nil {
				w.t.Error(err)
			}
			return u
		},
		"when the last point is damaged": func(w *world, m *memory, u *Uploader, o outcome) *Uploader {
			m.objects[o.point.String()][40] ^= 1
			return newUploader(u.archive, w)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			m, a := newMemory()
			w.steps(50)
			u := newUploader(a, w)
			first := w.settle(u)
			next := w.settle(change(w, m, u, first))
			chain := must(archive.ForAll(must(a.List(t.Context(), "")).Generations, time.Time{}, true))
			if *next.point.Generation == *first.point.Generation || chain[len(chain)-1].ID != next.point.ID || w.check(a, chain) != nil {
				t.Errorf("%s follows %s", next.point, first.point)
			}
		})
	}
}

func TestUploaderThatWasCutOffContinuesTheNewestGeneration(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemory()
	away, other := newUploader(a, w), newUploader(a, w)
	w.settle(away)
	other.fullDue.Store(true)
	w.settle(other)
	away.noteOthers(1, map[int32]Report{2: other.Report()})
	w.write(plain, nil)
	last := w.settle(away).point
	if chain := must(archive.ForAll(must(a.List(t.Context(), "")).Generations, time.Time{}, true)); chain[len(chain)-1].ID != last.ID {
		t.Errorf("a restore takes %s, and the last point is %s", chain[len(chain)-1], last)
	}
}

func TestOldGenerationGoesOnDuringAFullCopy(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemory()
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		for range 100 {
			w.write(plain, nil)
		}
		first := w.settle(u)
		u.cfg.BytesPerSecond = 100
		u.fullDue.Store(true)
		rounds := 0
		for o := (outcome{copying: true}); o.copying; rounds++ {
			w.write(plain, nil)
			if o = u.round(t.Context()); !o.complete || o.copying != (*o.point.Generation == *first.point.Generation) {
				t.Fatalf("%+v", o)
			}
			u = newUploader(a, w) // which finds both
			u.cfg.BytesPerSecond = 100
		}
		if rounds < 3 {
			t.Errorf("the rate let the copy end in %d rounds", rounds)
		}
	})
	w.checkAll(a)
}

// hung is a store that takes an object only when it is told to.
type hung struct {
	*memory
	back chan struct{}
}

func (h hung) Put(ctx context.Context, name string, data []byte) error {
	select {
	case <-h.back:
		return h.memory.Put(ctx, name, data)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// quiet is a world that stands still, and whose clock another goroutine may read.
type quiet struct{ *world }

func (quiet) Now() (time.Time, bool) { return time.Now(), true }

func TestUploaderWaitsForItsTurnAndForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m, a := newMemory()
		h := hung{m, make(chan struct{})}
		a.Store = h
		var reports watch.Value[map[int32]Report]
		reports.Set(map[int32]Report{1: {IntervalMs: 1, CompleteMs: 5}, 2: {IntervalMs: 1}})
		u := newUploader(a, quiet{w})
		u.cfg.Self, u.cfg.Reports = 2, reports.Get
		u.Open()
		defer u.Close()
		watch.Pause(t.Context(), time.Minute)
		if r := u.Report(); r.Uploading || r.CompleteMs != 5 || u.begun.Load() != 0 {
			t.Errorf("beside node 1: %+v", r)
		}
		reports.Set(map[int32]Report{1: {}, 2: {IntervalMs: 1}})
		if _, err := u.Now(t.Context(), false); err == nil || u.Report().Problem == "" || u.Report().CompleteMs != 5 {
			t.Errorf("with a store that hangs: %v, %+v", err, u.Report())
		}
		close(h.back)
		asked := time.Now()
		taken, err := u.Now(t.Context(), false)
		watch.Pause(t.Context(), time.Minute)
		if r := u.Report(); err != nil || taken.Point == "" || r.CompleteMs < asked.UnixMilli() || r.OldestMs != taken.Time.UnixMilli() || r.Problem != "" {
			t.Errorf("%+v, %v, %+v", taken, err, r)
		}
	})
}
