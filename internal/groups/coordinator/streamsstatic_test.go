package coordinator

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

func (w *fixture) staticThread(id, instance string) *streamThread {
	m := w.thread(id)
	m.instance = &instance
	return m
}

// stop leaves as a static member does.
func (m *streamThread) stop() {
	m.epoch = staticLeaveEpoch
	m.sendHeartbeat()
}

func withStaticThreads(t *testing.T, test func(w *fixture, a, b *streamThread)) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(true)
		a := w.staticThread("a", "first")
		b := w.staticThread("b", "second")
		w.settleStreams(a, b)
		test(w, a, b)
	})
}

func TestStaticThreadKeepsItsTasksAtTheNextCoordinator(t *testing.T) {
	withStaticThreads(t, func(w *fixture, a, b *streamThread) {
		epoch := a.epoch
		again := w.staticThread("a2", "first")
		again.port = 81
		again.expectStatus("UNRELEASED_INSTANCE_ID")

		a.stop()
		w.failOver()
		d, _ := w.coordinator().DescribeStreams("g")
		if m := d.Members[0]; m.InstanceID == nil || *m.InstanceID != "first" || m.MemberEpoch != staticLeaveEpoch {
			t.Errorf("the stopped member is %+v", m)
		}

		again.expectStatus("[]")
		if again.epoch != epoch || fmt.Sprint(again.told) != fmt.Sprint(a.runs) {
			t.Errorf("it had %v in epoch %d, and gets %v in %d", a.runs, epoch, again.told, again.epoch)
		}
		if r := b.send(); r.MemberEpoch != epoch || len(r.PartitionsByUserEndpoint) != 2 || r.PartitionsByUserEndpoint[0].UserEndpoint.Port != 81 {
			t.Errorf("the other member hears %+v", r)
		}

		a.epoch = epoch
		a.expectStatus("FENCED_INSTANCE_ID")
	})
}

func TestStaticThreadWithANewProcessIDGetsItsTasksAtOnce(t *testing.T) {
	withStaticThreads(t, func(w *fixture, a, _ *streamThread) {
		a.stop()
		again := w.staticThread("c", "first")
		again.expectStatus("[]")
		if fmt.Sprint(again.told) != fmt.Sprint(a.runs) {
			t.Errorf("it had %v, and gets %v", a.runs, again.told)
		}
	})
}

func TestStaticThreadThatStaysAwayLosesItsTasks(t *testing.T) {
	withStaticThreads(t, func(w *fixture, a, b *streamThread) {
		a.stop()
		for range 10 {
			b.sendHeartbeat()
			advanceClock(5 * time.Second)
		}

		w.settleStreams(b)
		if len(partitionsOf(b.runs.ActiveTasks)) != 3 {
			t.Errorf("the last member runs %v", b.runs)
		}
	})
}

func TestShutdownEndsWhenAllStaticThreadsHaveStopped(t *testing.T) {
	withStaticThreads(t, func(w *fixture, a, b *streamThread) {
		a.shutdown = true
		a.stop()
		w.failOver()
		b.expectStatus("[4]")

		b.stop()
		w.staticThread("a2", "first").expectStatus("[]")
	})
}

// Static threads return in any process, responses are lost, and the coordinator changes.
func TestNoTaskHasTwoStaticOwners(t *testing.T) {
	for seed := range uint64(20) {
		withStaticThreads(t, func(w *fixture, a, b *streamThread) {
			rng := rand.New(rand.NewPCG(seed, 74))
			threads := []*streamThread{a, b, w.staticThread("c", "third")}
			for step := range 150 {
				i := rng.IntN(len(threads))
				switch n := rng.IntN(12); {
				case n == 0:
					threads[i].stop()
					threads[i] = w.staticThread(fmt.Sprint("abc"[rng.IntN(3):][:1], step), *threads[i].instance)
				case n == 1:
					w.failOver()
				case n == 2:
					threads[i].send()
				case n < 6:
					threads[i].applyAssignment()
				default:
					threads[i].sendHeartbeat()
					advanceClock(200 * time.Millisecond)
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
