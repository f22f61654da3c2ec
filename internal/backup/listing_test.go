package backup

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/sys/watch"
)

// slowListStore is a store whose listings take some time for each name, and which runs a hook after a listing.
type slowListStore struct {
	*memoryStore
	each time.Duration
	then func()
}

func (s *slowListStore) List(ctx context.Context, folder string, visit func(string, int64)) error {
	for _, name := range s.namesIn(folder) {
		if s.each > 0 && !watch.Pause(ctx, s.each) {
			return context.Cause(ctx)
		}
		visit(name, int64(len(s.objects[name])))
	}
	if then := s.then; then != nil {
		s.then = nil
		then()
	}
	return nil
}

func TestPointThatIsStoredDuringAListingIsNotLost(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	leaving := threePoints(w, a)
	var last format.Name
	u := newUploader(&archive.Archive{Keys: testKeys, Store: &slowListStore{memoryStore: m, then: func() {
		w.write(plain, nil)
		last = w.catchUp(leaving).point
	}}}, w)
	if p := w.catchUp(u).point; *p.Generation != *last.Generation || u.Report().Damage != nil {
		t.Errorf("%s, %+v", p, u.Report())
	}
}

func TestSlowListingDoesNotStopTheBackup(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		threePoints(w, a)
		s := &slowListStore{memoryStore: m, each: 2 * time.Minute}
		u := newUploader(&archive.Archive{Store: s, Keys: testKeys}, w)
		w.catchUp(u)
		s.then = func() { t.Error("it is listed again within the hour") }
		w.advanceTime(time.Hour)
		w.catchUp(u)
		if s.each, s.then = time.Hour, nil; w.maintain(u).storeErr == nil {
			t.Error("it waits for a store that is silent")
		}
	})
}

func TestShareUnmountedDuringTheFirstCopy(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	for range 300 {
		w.write(plain, nil)
	}
	u := newUploader(a, w)
	u.cfg.IsDirectory, u.cfg.readRetryDelay = true, 1
	w.meanwhile = func() { w.down[1], w.down[2] = w.reads > 10, w.reads > 10 }
	u.round(t.Context())
	w.meanwhile, w.down = nil, nil
	clear(m.objects)
	if o := w.maintain(u); o.complete || len(m.objects) > 0 {
		t.Errorf("%+v, and %d objects", o, len(m.objects))
	}
}

func TestShareUnmountedRightAfterItWasListed(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	threePoints(w, a)
	u := newUploader(&archive.Archive{Keys: testKeys, Store: &slowListStore{memoryStore: m, then: func() { clear(m.objects) }}}, w)
	if u.cfg.IsDirectory = true; u.round(t.Context()).complete || len(m.objects) > 0 {
		t.Errorf("%+v, and %d objects", u.Report(), len(m.objects))
	}
}

func TestDamageEndsWhenItsObjectCanBeReadAgain(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	threePoints(w, a)
	other := format.Keys{"another key, which only one node has, by mistake"}
	wrong := newUploader(&archive.Archive{Store: m, Keys: other}, w)
	for range 2 {
		w.maintain(wrong)
		if len(wrong.Report().Damage) != 1 {
			t.Fatalf("%+v", wrong.Report())
		}
	}
	a.Keys = slices.Concat(testKeys, other)
	u := newUploader(a, w)
	w.maintain(u)
	if u.Report().Damage != nil {
		t.Errorf("with both keys: %q", u.Report().Damage)
	}
}

// The damage was found long ago, the generation was continued, and then the store loses all of its objects.
func TestWarningLastsAsLongAsTheLostPoints(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	u := threePoints(w, a)
	last := w.catchUp(u).point
	u.recordDamage(last.Generation, last.Time().Add(-2*testKeep), errAway)
	clear(m.objects)
	for _, want := range []int{1, 0} {
		w.maintain(u)
		if len(u.Report().Damage) != want {
			t.Errorf("%q, want %d", u.Report().Damage, want)
		}
		w.nowMs += testKeep.Milliseconds()
	}
}

func TestVerificationAppliesToOneStore(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.catchUp(threePoints(w, a))
	moved, b := newMemoryStore()
	moved.objects = maps.Clone(m.objects)
	u := newUploader(b, w)
	u.cfg.StoreID = "another"
	w.catchUp(u)
	if u.Report().VerifiedMs != 0 {
		t.Errorf("%+v", u.Report())
	}
}

// Each step of the maintainer takes so long that the next generation becomes the successor before the verification ends.
func TestSlowVerificationStillLetsGenerationsExpire(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		u, warned := newUploader(a, w), false
		u.cfg.objectBytes = 1
		for range 3000 {
			w.write(plain, nil)
		}
		for range 8 {
			w.write(plain, nil)
			w.nowMs += testKeep.Milliseconds() + 1
			w.catchUp(u)
			u.prepare(t.Context(), false, new(outcome))
			u.maintainer.step(t.Context(), u.maintainer.listing.Get())
			warned = warned || strings.Contains(u.Report().Undeleted, "raise backup.bytes_per_second")
		}
		if first := m.names()[0]; strings.Contains(first, "/000001-") || !warned {
			t.Errorf("the oldest object is %s; warned: %v", first, warned)
		}
	})
}

func TestPointsOfAClockThatWasAheadAreNotTheNewest(t *testing.T) {
	const year = 365 * 24 * time.Hour
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	u := threePoints(w, a)
	verdict := func(after time.Duration) error {
		return must(a.Verify(t.Context(), "", func(int64, int64, string) {})).Evaluate(time.UnixMilli(w.nowMs).Add(after), time.Hour)
	}
	var last format.Name
	for _, jump := range []time.Duration{year, 0, 0, time.Minute - year, time.Minute, time.Minute} {
		w.nowMs += jump.Milliseconds()
		w.write(plain, nil)
		if last = w.maintain(u).point; jump == year && verdict(-year) == nil {
			t.Error("verify passes a point of the future")
		}
	}
	if chain := w.lastPoint(a); chain[len(chain)-1].ID != last.ID || verdict(0) != nil || verdict(2*time.Hour) == nil || u.Report().Damage != nil {
		t.Errorf("a restore takes %s, and the last point is %s; verify says %v; %+v", chain[len(chain)-1], last, verdict(0), u.Report())
	}
}

func TestIncompleteSkipsAnUnfinishedFullCopyOfAnIdleCluster(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	for range 300 {
		w.write(plain, nil)
	}
	u := threePoints(w, a)
	first := len(m.objects)
	u.fullDue.Store(true)
	w.catchUp(u)
	for _, name := range m.names()[first+2:] {
		delete(m.objects, name)
	}
	for _, incomplete := range []bool{false, true} {
		if c := must(a.Choose(t.Context(), archive.Selector{Incomplete: incomplete})); !c.State.Complete() || c.Warnings != nil {
			t.Errorf("%s, %q", c.Chain[len(c.Chain)-1], c.Warnings)
		}
	}
}
