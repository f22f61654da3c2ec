package coordinator

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

func (w *world) staticThread(id, instance string) *streamThread {
	m := w.thread(id)
	m.instance = &instance
	return m
}

// stop leaves as a static member does.
func (m *streamThread) stop() {
	m.epoch = epochReturns
	m.beat()
}

func withStaticThreads(t *testing.T, test func(w *world, a, b *streamThread)) {
	inWorld(t, func(w *world) {
		w.offerStreams(true)
		a := w.staticThread("a", "first")
		b := w.staticThread("b", "second")
		w.settleStreams(a, b)
		test(w, a, b)
	})
}

func TestStaticThreadKeepsItsTasksAtTheNextCoordinator(t *testing.T) {
	withStaticThreads(t, func(w *world, a, b *streamThread) {
		epoch := a.epoch
		again := w.staticThread("a2", "first")
		again.port = 81
		again.hears("UNRELEASED_INSTANCE_ID")

		a.stop()
		w.takeOver()
		d, _ := w.coordinator().DescribeStreams("g")
		if m := d.Members[0]; m.InstanceID == nil || *m.InstanceID != "first" || m.MemberEpoch != epochReturns {
			t.Errorf("the stopped member is %+v", m)
		}

		again.hears("[]")
		if again.epoch != epoch || fmt.Sprint(again.told) != fmt.Sprint(a.runs) {
			t.Errorf("it had %v in epoch %d, and gets %v in %d", a.runs, epoch, again.told, again.epoch)
		}
		if r := b.send(); r.MemberEpoch != epoch || len(r.PartitionsByUserEndpoint) != 2 || r.PartitionsByUserEndpoint[0].UserEndpoint.Port != 81 {
			t.Errorf("the other member hears %+v", r)
		}

		a.epoch = epoch
		a.hears("FENCED_INSTANCE_ID")
	})
}

func TestStaticThreadWithANewProcessIDGetsItsTasksAtOnce(t *testing.T) {
	withStaticThreads(t, func(w *world, a, _ *streamThread) {
		a.stop()
		again := w.staticThread("c", "first")
		again.hears("[]")
		if fmt.Sprint(again.told) != fmt.Sprint(a.runs) {
			t.Errorf("it had %v, and gets %v", a.runs, again.told)
		}
	})
}

func TestStaticThreadThatStaysAwayLosesItsTasks(t *testing.T) {
	withStaticThreads(t, func(w *world, a, b *streamThread) {
		a.stop()
		for range 10 {
			b.beat()
			pass(5 * time.Second)
		}

		w.settleStreams(b)
		if len(partitionsOf(b.runs.ActiveTasks)) != 3 {
			t.Errorf("the last member runs %v", b.runs)
		}
	})
}

func TestShutdownEndsWhenAllStaticThreadsHaveStopped(t *testing.T) {
	withStaticThreads(t, func(w *world, a, b *streamThread) {
		a.shutdown = true
		a.stop()
		w.takeOver()
		b.hears("[4]")

		b.stop()
		w.staticThread("a2", "first").hears("[]")
	})
}

func TestStaticThreadWaitsForEveryBuild(t *testing.T) {
	inWorld(t, func(w *world) {
		w.offerStreams(true)
		s := *w.settings.Load()
		s.StaticStreams = false
		w.settings.Store(&s)

		w.staticThread("a", "first").hears("INVALID_REQUEST")
	})
}

// Static threads return in any process, responses are lost, and the coordinator changes.
func TestNoTaskHasTwoStaticOwners(t *testing.T) {
	for seed := range uint64(20) {
		withStaticThreads(t, func(w *world, a, b *streamThread) {
			rng := rand.New(rand.NewPCG(seed, 74))
			threads := []*streamThread{a, b, w.staticThread("c", "third")}
			for step := range 150 {
				i := rng.IntN(len(threads))
				switch n := rng.IntN(12); {
				case n == 0:
					threads[i].stop()
					threads[i] = w.staticThread(fmt.Sprint("abc"[rng.IntN(3):][:1], step), *threads[i].instance)
				case n == 1:
					w.takeOver()
				case n == 2:
					threads[i].send()
				case n < 6:
					threads[i].obey()
				default:
					threads[i].beat()
					pass(200 * time.Millisecond)
				}
				expectNoTaskTwice(t, threads)
			}

			w.settleStreams(threads...)
			if expectNoTaskTwice(t, threads) != 3 {
				t.Fatalf("seed %d: a task has no owner in the end", seed)
			}
		})
	}
}
