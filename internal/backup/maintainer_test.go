package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/sys/lifecycle"
)

func (m *memoryStore) names() []string { return slices.Sorted(maps.Keys(m.objects)) }

// flip corrupts a record of an object, but not its header.
func (m *memoryStore) flip(name string) { m.objects[name][len(m.objects[name])-1] ^= 1 }

// threePoints returns an uploader whose generation has been verified.
func threePoints(w *world, a *archive.Archive) *Uploader {
	u := newUploader(a, w)
	for range 3 {
		w.write(plain, nil)
		w.catchUp(u)
	}
	w.maintain(u)
	return u
}

func TestDamageBeginsAGenerationAndWarns(t *testing.T) {
	nextRound := func(w *world, u *Uploader) *Uploader { return u }
	for name, c := range map[string]struct {
		harm func(m *memoryStore)
		then func(*world, *Uploader) *Uploader
	}{
		"the store is emptied":    {func(m *memoryStore) { clear(m.objects) }, nextRound},
		"it loses its beginning":  {func(m *memoryStore) { delete(m.objects, m.names()[0]) }, nextRound},
		"it loses its last point": {func(m *memoryStore) { delete(m.objects, m.names()[2]) }, nextRound},
		"the same, and the node restarts": {func(m *memoryStore) { delete(m.objects, m.names()[2]) },
			func(w *world, u *Uploader) *Uploader { return newUploader(u.archive, w) }},
		"it loses a point in between, within the hour": {func(m *memoryStore) { delete(m.objects, m.names()[1]) },
			func(w *world, u *Uploader) *Uploader { w.advanceTime(time.Hour + time.Second); return u }},
		"a record changes, within the day": {func(m *memoryStore) { m.flip(m.names()[1]) },
			func(w *world, u *Uploader) *Uploader {
				w.advanceTime(24 * time.Hour)
				w.maintain(u)
				if !u.Report().Incomplete || u.Report().VerifiedMs != 0 {
					w.t.Errorf("once it is read back: %+v", u.Report())
				}
				return u
			}},
		"the first object is cut off, within the hour": {func(m *memoryStore) { m.objects[m.names()[0]] = []byte{} },
			func(w *world, u *Uploader) *Uploader { u.listingDue.Store(true); return u }},
		"an object is on a bad sector": {func(m *memoryStore) { m.unreadable = m.names()[0] }, nextRound},
		"the last header is damaged": {func(m *memoryStore) { m.objects[m.names()[2]][40] ^= 1 },
			func(w *world, u *Uploader) *Uploader { return newUploader(u.archive, w) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			m, a := newMemoryStore()
			w.simulate(func(t *testing.T) {
				u := threePoints(w, a)
				u.cfg.Keep = 100 * time.Hour
				w.catchUp(u)
				c.harm(m)
				if u.Report().VerifiedMs == 0 {
					t.Errorf("before: %+v", u.Report())
				}
				u = c.then(w, u)
				next, r := w.catchUp(u).point, u.Report()
				if next.Generation.Number != 2 || len(r.Damage) != 1 || !strings.HasPrefix(r.Damage[0], "generation 1: object") || r.Incomplete {
					t.Errorf("%s, %+v", next, r)
				}
				if u = newUploader(a, w); w.catchUp(u).point.Generation.Number != 2 || len(u.Report().Damage) != 1 {
					t.Errorf("the next uploader: %+v", u.Report())
				}
			})
			if err := w.check(a, w.lastPoint(a)); err != nil {
				t.Error(err)
			}
			if err := must(a.Verify(t.Context(), "", func(int64, int64, string) {})).Evaluate(time.UnixMilli(w.nowMs), time.Hour); err != nil {
				t.Errorf("verify fails after the new copy: %v", err)
			}
		})
	}
}

func TestEmptiedDirectoryIsAnError(t *testing.T) {
	for name, empty := range map[string]func(*world, *memoryStore){
		"between two points": func(_ *world, m *memoryStore) { clear(m.objects) },
		"during a point":     func(w *world, m *memoryStore) { w.meanwhile = func() { clear(m.objects); w.meanwhile = nil } },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			m, a := newMemoryStore()
			u := threePoints(w, a)
			w.catchUp(u)
			empty(w, m)
			w.write(plain, nil)
			for i := range 3 {
				if u.cfg.IsDirectory = true; u.round(t.Context()).complete {
					t.Fatalf("round %d is complete", i)
				}
				if i == 1 {
					u = newUploader(a, w)
				}
			}
			if r := u.Report(); !strings.Contains(r.Problem, "mount it again") || !r.Incomplete || len(m.objects) > 1 {
				t.Errorf("%+v, and %d objects", r, len(m.objects))
			}
			u.fullDue.Store(true)
			w.catchUp(u)
			if w.check(a, w.lastPoint(a)) != nil || u.Report().Incomplete {
				t.Errorf("after backup now --full: %+v", u.Report())
			}
		})
	}
}

// lossyStore is a store that acknowledges one object, but loses it.
type lossyStore struct {
	*memoryStore
	number int64
}

func (f lossyStore) Put(ctx context.Context, name string, data []byte) error {
	if n, _ := format.ParseName(name); n.Number == f.number && n.Generation.Number == 1 {
		return nil
	}
	return f.memoryStore.Put(ctx, name, data)
}

func TestNowChecksItsChainInTheStore(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	a.Store = lossyStore{m, 2}
	w.simulate(func(t *testing.T) {
		for range 100 {
			w.write(plain, nil)
		}
		u := newUploader(a, idleWorld{w})
		defer lifecycle.Start(u.Run).Stop()
		taken, err := u.BackUpNow(t.Context(), false)
		if name, _ := format.ParseName(taken.Point); err != nil || name.Generation.Number != 2 {
			t.Errorf("%+v, %v", taken, err)
		}
	})
}

func TestNothingIsDeletedBeforeItsSuccessorIsReadBack(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	generations := func() (numbers []int) {
		for _, g := range must(a.List(t.Context(), "")).Generations {
			numbers = append(numbers, g.Number)
		}
		return numbers
	}
	u := threePoints(w, a)
	u.fullDue.Store(true)
	second := w.catchUp(u).point
	w.maintain(u) // verifies it once, which must not be enough
	m.flip(second.String())
	for _, want := range [][]int{{1, 2}, {1, 2, 3}, {3}} {
		w.nowMs += 2 * testKeep.Milliseconds()
		w.maintain(u)
		if !slices.Equal(generations(), want) {
			t.Fatalf("the generations are %v, want %v", generations(), want)
		}
	}
}

// fullStore is a store that rejects writes while it has more objects than its limit.
type fullStore struct {
	*memoryStore
	most *int
}

func (f fullStore) Put(ctx context.Context, name string, data []byte) error {
	if len(f.objects) >= *f.most {
		return errors.New("the quota is exceeded")
	}
	return f.memoryStore.Put(ctx, name, data)
}

func TestFullStoreFreesWhatHasExpired(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	most := 100
	a.Store = fullStore{m, &most}
	u := threePoints(w, a)
	u.fullDue.Store(true)
	w.catchUp(u)
	most = len(m.objects)
	w.write(plain, nil)
	w.nowMs += 2 * testKeep.Milliseconds()
	if o := w.maintain(u); o.storeErr == nil {
		t.Fatalf("%+v", o)
	}
	w.catchUp(u)
	w.checkAll(a)
}

// countingStore is a store that counts reads.
type countingStore struct {
	*memoryStore
	requests, bytes *int64
}

func (c countingStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := c.memoryStore.Get(ctx, name, offset, length)
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.requests, *c.bytes = *c.requests+1, *c.bytes+int64(len(data))
	return data, err
}

// The manual states this cost.
func TestReadBackTakesOneRequestForEachObjectAndKeepsItsRate(t *testing.T) {
	const points = 300
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	var requests, bytes, size int64
	a.Store = countingStore{m, &requests, &bytes}
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		u.cfg.Keep, u.cfg.BytesPerSecond = 100*time.Hour, 1<<20
		for range points {
			w.write(plain, nil)
			w.catchUp(u)
		}
		for _, data := range m.objects {
			size += int64(len(data))
		}
		for _, want := range []struct {
			after time.Duration
			reads int64
		}{{0, 1}, {12 * time.Hour, 0}, {12 * time.Hour, 1}} {
			w.nowMs += want.after.Milliseconds()
			u.listingDue.Store(true)
			u.prepare(t.Context(), false, new(outcome))
			requests, bytes = 0, 0
			began := time.Now()
			for u.maintainer.step(t.Context(), u.maintainer.listing.Get()) {
			}
			if took := time.Since(began); requests != want.reads*points || bytes != want.reads*size || took < time.Duration(want.reads)*30*time.Second {
				t.Errorf("after %s: %d requests for %d of %d bytes in %s", want.after, requests, bytes, size, took)
			}
		}
	})
}
