package throttle

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
)

const mib = 1 << 20

// world has a node that heals as fast as it may, up to 200 MiB/s, and another that serves the clients.
type world struct {
	ctx            context.Context
	wg             sync.WaitGroup
	healer, leader *Throttle
	healed         atomic.Int64
	stalled        atomic.Bool // the clients wait
	// latency is the clients' at a rate of healing in MiB/s; nil: there are none.
	latency atomic.Pointer[func(rate int64) time.Duration]
	writes  atomic.Int64 // of the clients, in a second
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &world{ctx: ctx, healer: New(), leader: New()}
		defer w.wg.Wait()
		defer cancel()
		w.wg.Go(func() {
			w.healer.Run(ctx, func() []*Report { return []*Report{new(w.leader.Report())} }, func() bool { return false })
		})
		w.pass(step / 3)
		w.wg.Go(func() {
			w.leader.Run(ctx, func() []*Report { return []*Report{new(w.healer.Report())} }, w.stalled.Load)
		})
		w.pass(step / 7) // goroutines that wake at the same instant run in any order, and a step would count 4 to 6 samples
		w.wg.Go(func() {
			for before := int64(0); watch.Pause(ctx, 100*time.Millisecond); before = w.healed.Load() {
				if l := w.latency.Load(); l != nil {
					w.leader.Acknowledged((*l)((w.healed.Load()-before)*10/mib), 100, w.writes.Load()/10)
				}
			}
		})
		w.pass(time.Microsecond)
		test(t, w)
	})
}

func (w *world) pass(d time.Duration) { watch.Pause(w.ctx, d) }

func (w *world) clients(latency func(rate int64) time.Duration) { w.latency.Store(&latency) }

func (w *world) heal() {
	w.wg.Go(func() {
		for w.healer.Writes.Take(w.ctx, mib) == nil && watch.Pause(w.ctx, 5*time.Millisecond) {
			w.healed.Add(mib)
		}
	})
}

// expect lets some time pass, and then measures ten seconds.
func (w *world) expect(t *testing.T, what string, after time.Duration, least, most int64) {
	t.Helper()
	w.pass(after)
	before := w.healed.Load()
	w.pass(10 * time.Second)
	if got := (w.healed.Load() - before) / 10 / mib; got < least || got > most {
		t.Errorf("%s: %d MiB/s, want %d to %d", what, got, least, most)
	}
}

// hurtAbove is a latency that is five times as long above a rate.
func hurtAbove(limit int64, usual time.Duration) func(int64) time.Duration {
	return func(rate int64) time.Duration {
		if rate > limit {
			return 5 * usual
		}
		return usual
	}
}

func TestHealingTakesWhatClientsLeave(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.pass(time.Second)
		w.heal()
		w.expect(t, "without clients", 0, 195, 200)
		w.clients(hurtAbove(120, 5*time.Millisecond))
		w.expect(t, "clients that came during the copy", 30*time.Second, 60, 120)
		w.expect(t, "an hour later, slow has not become usual", time.Hour, 60, 120)
		w.clients(hurtAbove(1000, 5*time.Millisecond))
		w.expect(t, "clients that do not notice", 15*time.Second, 195, 200)
		w.clients(hurtAbove(120, 50*time.Millisecond))
		w.expect(t, "clients that are slower for another reason", time.Minute, 60, 120)
		w.latency.Store(nil)
		w.expect(t, "after the clients", 5*time.Second, 195, 200)
	})
}

func TestAnElectionBeforeTheCopyIsNotUsual(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.clients(hurtAbove(120, 5*time.Millisecond))
		w.pass(time.Minute)
		w.clients(hurtAbove(120, time.Second))
		w.pass(time.Second)
		w.clients(hurtAbove(120, 5*time.Millisecond))
		w.heal()
		w.expect(t, "at first", 0, 60, 120)
		w.expect(t, "later", 10*time.Second, 60, 120)
	})
}

// A bulk load has long waits, and the clients that come after it do not.
func TestAnEarlierLoadIsNotUsual(t *testing.T) {
	for _, c := range []struct{ pause, light time.Duration }{{30 * time.Second, 3 * time.Second}, {0, 12 * time.Second}} {
		inWorld(t, func(t *testing.T, w *world) {
			w.clients(hurtAbove(120, time.Second))
			w.pass(time.Minute)
			w.latency.Store(nil)
			w.pass(c.pause)
			w.clients(hurtAbove(120, 5*time.Millisecond))
			w.pass(c.light)
			w.heal()
			w.expect(t, "after a pause of "+c.pause.String(), 20*time.Second, 60, 120)
		})
	}
}

func TestAFewSlowAnswersAreSlow(t *testing.T) {
	var l latency
	for step := range 10 {
		l.observe(time.Millisecond, 1000, 0)
		l.observe(time.Second, 1+step/9*20, 0)
		if got, want := l.judge(true, false).Slow, step < leastSteps || step == 9; got != want {
			t.Errorf("step %d: slow is %t", step, got)
		}
	}
}

func TestHealingOutrunsTheClients(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.writes.Store(50 * mib)
		w.clients(hurtAbove(1, 5*time.Millisecond))
		w.pass(time.Minute)
		w.heal()
		w.pass(time.Second)
		before := w.healed.Load()
		w.pass(2 * time.Second)
		if got := (w.healed.Load() - before) / 2 / mib; got < 112 || got > 116 || !w.healer.Report().Holds {
			t.Errorf("%d MiB/s beside clients that suffer and write 50: %+v", got, w.healer.Report())
		}
	})
}

// If what healing causes became usual, the limit would rise step by step.
func TestLatencyDoesNotCreepUp(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.clients(func(rate int64) time.Duration { return 5*time.Millisecond + time.Duration(rate)*50*time.Microsecond })
		w.pass(time.Minute)
		w.heal()
		w.expect(t, "after ten minutes", 10*time.Minute, 64, 140)
	})
}

func TestLatencyThatVariesByItselfDoesNotHoldHealingBack(t *testing.T) {
	for _, period := range []time.Duration{4 * time.Second, 6 * time.Second} {
		inWorld(t, func(t *testing.T, w *world) {
			began := time.Now()
			w.clients(func(int64) time.Duration {
				if time.Since(began)%period < 2*time.Second {
					return 8 * time.Millisecond
				}
				return 4 * time.Millisecond
			})
			w.pass(time.Minute)
			w.heal()
			w.expect(t, "twice as long for 2 s in "+period.String(), time.Minute, 195, 200)
		})
	}
}

func TestProducersWithoutAnyAnswerAreSlow(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.clients(hurtAbove(1000, 5*time.Millisecond))
		w.pass(time.Minute)
		w.heal()
		w.pass(30 * time.Second)
		w.latency.Store(nil)
		w.stalled.Store(true)
		w.expect(t, "while they wait", 5*time.Second, 63, 65)
	})
}
