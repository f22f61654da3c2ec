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

// lingering is a store whose listings take a while for each name, and are followed by something.
type lingering struct {
	*memory
	each time.Duration
	then func()
}

func (s *lingering) List(ctx context.Context, folder string, visit func(string, int64)) error {
	for _, name := range s.in(folder) {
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
	m, a := newMemory()
	leaving := threePoints(w, a)
	var last format.Name
	u := newUploader(&archive.Archive{Keys: testKeys, Store: &lingering{memory: m, then: func() {
		w.write(plain, nil)
		last = w.catchUp(leaving).point
	}}}, w)
	if p := w.catchUp(u).point; *p.Generation != *last.Generation || u.Report().Damage != nil {
		t.Errorf("%s, %+v", p, u.Report())
	}
}

func TestLongListingStopsNoBackup(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	w.simulate(func(t *testing.T) {
		threePoints(w, a)
		s := &lingering{memory: m, each: 2 * time.Minute}
		u := newUploader(&archive.Archive{Store: s, Keys: testKeys}, w)
		w.catchUp(u)
		s.then = func() { t.Error("it is listed again within the hour") }
		w.pass(time.Hour)
		w.catchUp(u)
		if s.each, s.then = time.Hour, nil; w.tend(u).failed == nil {
			t.Error("it waits for a store that is silent")
		}
	})
}

func TestShareThatGoesDuringTheFirstCopy(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	for range 300 {
		w.write(plain, nil)
	}
	u := newUploader(a, w)
	u.cfg.Directory, u.cfg.passEvery = true, 1
	w.meanwhile = func() { w.down[1], w.down[2] = w.reads > 10, w.reads > 10 }
	u.round(t.Context())
	w.meanwhile, w.down = nil, nil
	clear(m.objects)
	if o := w.tend(u); o.complete || len(m.objects) > 0 {
		t.Errorf("%+v, and %d objects", o, len(m.objects))
	}
}

func TestShareThatGoesRightAfterItWasListed(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	threePoints(w, a)
	u := newUploader(&archive.Archive{Keys: testKeys, Store: &lingering{memory: m, then: func() { clear(m.objects) }}}, w)
	if u.cfg.Directory = true; u.round(t.Context()).complete || len(m.objects) > 0 {
		t.Errorf("%+v, and %d objects", u.Report(), len(m.objects))
	}
}

func TestDamageEndsWhenItsObjectCanBeReadAgain(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	threePoints(w, a)
	other := format.Keys{"another key, which only one node has, by mistake"}
	wrong := newUploader(&archive.Archive{Store: m, Keys: other}, w)
	for range 2 {
		w.tend(wrong)
		if len(wrong.Report().Damage) != 1 {
			t.Fatalf("%+v", wrong.Report())
		}
	}
	a.Keys = slices.Concat(testKeys, other)
	u := newUploader(a, w)
	w.tend(u)
	if u.Report().Damage != nil {
		t.Errorf("with both keys: %q", u.Report().Damage)
	}
}

// The damage was found long ago, the generation went on, and then the store loses it whole.
func TestWarningLastsAsLongAsTheLostPoints(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	u := threePoints(w, a)
	last := w.catchUp(u).point
	u.noteDamage(last.Generation, last.Time().Add(-2*testKeep), errAway)
	clear(m.objects)
	for _, want := range []int{1, 0} {
		w.tend(u)
		if len(u.Report().Damage) != want {
			t.Errorf("%q, want %d", u.Report().Damage, want)
		}
		w.nowMs += testKeep.Milliseconds()
	}
}

func TestProofIsOfOneStore(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	w.catchUp(threePoints(w, a))
	moved, b := newMemory()
	moved.objects = maps.Clone(m.objects)
	u := newUploader(b, w)
	u.cfg.Store = "another"
	w.catchUp(u)
	if u.Report().VerifiedMs != 0 {
		t.Errorf("%+v", u.Report())
	}
}

// Each step of the keeper takes so long that the next generation is old enough before the reading ends.
func TestSlowReadingStillLetsGenerationsExpire(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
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
			u.keeper.step(t.Context(), u.keeper.given.Get())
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
	_, a := newMemory()
	u := threePoints(w, a)
	verdict := func(after time.Duration) error {
		return must(a.Verify(t.Context(), "", func(int64, int64, string) {})).Verdict(time.UnixMilli(w.nowMs).Add(after), time.Hour)
	}
	var last format.Name
	for _, jump := range []time.Duration{year, 0, 0, time.Minute - year, time.Minute, time.Minute} {
		w.nowMs += jump.Milliseconds()
		w.write(plain, nil)
		if last = w.tend(u).point; jump == year && verdict(-year) == nil {
			t.Error("verify passes a point of the future")
		}
	}
	if chain := w.lastPoint(a); chain[len(chain)-1].ID != last.ID || verdict(0) != nil || verdict(2*time.Hour) == nil || u.Report().Damage != nil {
		t.Errorf("a restore takes %s, and the last point is %s; verify says %v; %+v", chain[len(chain)-1], last, verdict(0), u.Report())
	}
}

func TestIncompleteTakesNoFullCopyOfAQuietCluster(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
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
		if c := must(a.Choose(t.Context(), archive.Wanted{Incomplete: incomplete})); !c.State.Complete() || c.Notes != nil {
			t.Errorf("%s, %q", c.Chain[len(c.Chain)-1], c.Notes)
		}
	}
}
