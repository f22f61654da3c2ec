package backup

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// A hundred reads of 150 ms take as long as 5,000 of 3 ms.
func TestPointsOfManyWrittenPartitionsAreComplete(t *testing.T) {
	const partitions = 100
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	wide := w.create("wide", partitions, nil)
	w.simulate(func(t *testing.T) {
		w.meanwhile = func() { watch.Pause(t.Context(), 150*time.Millisecond) }
		u := newUploader(a, w)
		for round := range 3 {
			for n := range int32(partitions) {
				w.write(fsm.TP{Topic: wide, Partition: n}, nil)
			}

			u.fullDue.Store(round == 1)
			if o := u.round(t.Context()); !o.complete || o.copying {
				t.Fatalf("round %d: %+v", round, o)
			}
		}
	})
	if err := w.check(a, w.lastPoint(a)); err != nil {
		t.Error(err)
	}
}

func TestFullCopyReachesItsRateAndShowsTheTimeLeft(t *testing.T) {
	const rate = 500
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	for range 1000 {
		w.write(plain, nil)
	}
	w.simulate(func(t *testing.T) {
		var atRate time.Duration
		w.editStretch = func(_ int32, s *repair.Stretch) { // the broker is twice as fast as the rate
			d := time.Duration(len(s.Batches)) * time.Second / rate
			atRate += d
			watch.Pause(t.Context(), d/2)
		}
		u, began := newUploader(a, w), time.Now()
		u.cfg.BytesPerSecond = rate
		for range 5 {
			u.round(t.Context())
		}

		promised := time.Since(began) + time.Duration(u.Report().CopySeconds)*time.Second
		for u.round(t.Context()).copying {
		}
		if took := time.Since(began); took != atRate || (took-promised).Abs() > took/10 {
			t.Errorf("it took %s; the rate allows %s, and status said %s", took, atRate, promised)
		}
	})
}

func TestFullCopyThatFallsBehindWarns(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		w.meanwhile = func() { watch.Pause(t.Context(), 4*time.Second) }
		u := newUploader(a, w)
		for range 15 {
			for range 80 {
				w.write(plain, nil)
			}
			w.advanceTime(10 * time.Minute)
			u.round(t.Context())
		}
		if got := u.Report().SizeFindings; len(got) != 1 || got[0].Kind != finding.BackupFailing ||
			!strings.Contains(got[0].What, "no closer") || !strings.Contains(got[0].Next, "more than twice") {
			t.Errorf("while producers are faster: %+v", got)
		}

		w.meanwhile = nil
		w.catchUp(u)
		if got := u.Report().SizeFindings; got != nil {
			t.Errorf("after its end: %+v", got)
		}
	})
}

func TestManyObjectsWarn(t *testing.T) {
	m, a := newMemoryStore()
	s := threePoints(newWorld(t, 1), a).session
	if s.listedObjects != len(m.objects) {
		t.Errorf("it counts %d of %d objects", s.listedObjects, len(m.objects))
	}

	s.listedObjects += manyObjects
	if got := sizeWarnings(s, copyForecast{}); len(got) != 1 || !strings.Contains(got[0].String(), "lower backup.keep") {
		t.Errorf("%q", got)
	}
}

// A week of 50 MB/s follows a full copy of 1 TiB. One object stands for each minute.
func TestReadBackOfAWeekOfHeavyWrites(t *testing.T) {
	const minutes, written = 24 * 60, 50e6
	_, a := newMemoryStore()
	k := &newUploader(a, newWorld(t, 1)).maintainer
	g := &archive.Generation{Generation: &format.Generation{ID: 1}}
	c := &clusterListing{listedAt: time.UnixMilli(1_800_000_000_000)}
	name := format.Name{Generation: g.Generation}
	add := func(size int64, complete bool) {
		c.listedAt = c.listedAt.Add(time.Minute)
		name = name.Next(c.listedAt, complete)
		g.Points = append(g.Points, archive.Point{Name: name, Size: size})
	}
	for range 512 {
		add(2<<30, false)
	}

	reads := make(map[int64]int)
	read := func(r *verifyPass) {
		var bytes float64
		for _, p := range r.remaining {
			reads[p.Number]++
			bytes += float64(p.Size)
		}
		if hours := bytes / r.rate / 3600; hours > 21 || r.rate > readBackRate+1.25*written {
			t.Errorf("%d of %d objects take %.0f h at %.0f MB/s", len(r.remaining), len(g.Points), hours, r.rate/1e6)
		}
	}

	var n notes
	for day := range 22 {
		for i := 0; i < minutes && 0 < day && day <= 7; i++ {
			add(60*written, true)
		}
		r := k.planDaily(g, c, &n)
		read(r)
		n.LastVerification = r.result
		if len(reads) != len(g.Points) {
			t.Fatalf("day %d: verified with %d of %d objects", day, len(reads), len(g.Points))
		}
	}
	for number, times := range reads {
		if times < 2 {
			t.Fatalf("object %d never had its turn", number)
		}
	}

	clear(reads)
	read(k.planSuccessor(g, c))
	for number := range int64(513) {
		if reads[number+1] == 0 {
			t.Fatalf("a generation expires before object %d of the next full copy is read", number+1)
		}
	}
}

// manyPoints stores enough objects for three verification steps, and lists them.
func (w *world) manyPoints(u *Uploader) *clusterListing {
	for range 3 * stepBytes / minObjectBytes {
		w.write(plain, nil)
		w.catchUp(u)
	}
	u.listingDue.Store(true)
	w.catchUp(u)
	return u.maintainer.listing.Get()
}

func TestNextUploaderContinuesTheReadBack(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	var requests, bytes int64
	a.Store = countingStore{m, &requests, &bytes}
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		first := w.manyPoints(u)
		u.maintainer.step(t.Context(), first)
		w.catchUp(u)

		u = newUploader(a, w)
		w.catchUp(u)
		requests = 0
		for u.maintainer.step(t.Context(), u.maintainer.listing.Get()) {
		}
		if requests != 2*stepBytes/minObjectBytes || u.Report().VerifiedMs != first.listedAt.UnixMilli() {
			t.Errorf("%d requests for %d objects: %+v", requests, len(m.objects), u.Report())
		}
	})
}

func TestDailyReadBackDoesNotWaitForASuccessor(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		u := threePoints(w, a)
		u.fullDue.Store(true)
		w.manyPoints(u)
		w.advanceTime(2 * testKeep)
		w.catchUp(u)
		w.catchUp(u)

		c := u.maintainer.listing.Get()
		u.maintainer.step(t.Context(), c)
		u.maintainer.step(t.Context(), c)
		if !u.maintainer.successorPass.inProgress() || u.Report().VerifiedMs != c.listedAt.UnixMilli() {
			t.Errorf("%+v", u.Report())
		}
	})
}

// slowReadStore is a store in which each read takes a second, and can be made to fail.
type slowReadStore struct {
	*memoryStore
	fails *atomic.Bool
}

func (f slowReadStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if !watch.Pause(ctx, time.Second) || f.fails.Swap(false) {
		return nil, errAway
	}
	return f.memoryStore.Get(ctx, name, offset, length)
}

func TestReadBackContinuesSoonAfterAnError(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	s := slowReadStore{m, new(atomic.Bool)}
	a.Store = s
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		w.catchUp(u)
		w.catchUp(u)

		s.fails.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		u.maintainer.run(ctx)
		if r := u.Report(); r.VerifiedMs == 0 || r.Unverified != "" {
			t.Errorf("%+v", r)
		}
	})
}

func TestReadBackHasAsManyObjectsInFlightAsTheUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a := newMemoryStore()
		a.Store = slowReadStore{m, new(atomic.Bool)}
		var points []archive.Point
		for range format.MaxInFlight {
			points = append(points, archive.Point{Generation: new(format.Generation), Size: format.ObjectBytes + 1<<20})
		}

		began := time.Now()
		for _, err := range a.Check(t.Context(), points) {
			if took := time.Since(began); err != nil || took > time.Second {
				t.Fatalf("after %s: %v", took, err)
			}
		}
	})
}

// streamingWorld is a world in which all partitions are written between two points, and one is purged during each.
type streamingWorld struct {
	*world
	repartition fsm.TP
}

func (s streamingWorld) Logs(ctx context.Context) (map[fsm.TP]Log, error) {
	for _, tp := range s.partitions() {
		s.write(tp, nil)
	}
	for range 20 {
		s.write(s.repartition, nil)
	}
	return s.world.Logs(ctx)
}

func (s streamingWorld) Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	if tp != s.repartition {
		watch.Pause(ctx, 4*time.Second)
		s.logs[s.repartition].start = s.logs[s.repartition].end.Offset
	}
	return s.world.Read(ctx, node, tp, from)
}

func TestBackupEndsBesideATopicThatIsPurgedInEveryPoint(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.create("wide", 5, nil)
	s := streamingWorld{w, fsm.TP{Topic: w.create("repartition", 1, nil)}}
	w.simulate(func(t *testing.T) {
		u := newUploader(a, s)
		for generation, full := range []bool{false, true} {
			ctx, cancel := context.WithCancel(t.Context())
			var err error
			go func() {
				defer cancel()
				_, err = u.BackUpNow(ctx, full)
			}()

			var o outcome
			synctest.Wait()
			for ; ctx.Err() == nil && o.round < 20; synctest.Wait() {
				o = u.round(t.Context())
			}
			cancel()
			synctest.Wait()
			if err != nil || o.point.Generation.Number != generation+1 {
				t.Fatalf("full is %v: %v, %+v", full, err, o)
			}
		}
	})
	w.checkAll(a)
}
