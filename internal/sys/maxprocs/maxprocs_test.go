package maxprocs

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
)

// These stand for looks at a process that uses no CPU.
const (
	stalled  = -1 // the look comes late
	queueing = -2 // it finds many goroutines that wait for a processor
	starving = -3 // the threads wait for a core
)

var modeNames = map[mode]string{normal: "normal", oneThread: "one", starved: "starved"}

// changesFor returns the calls of set, for the cores that are used between two looks.
func changesFor(t *testing.T, loads []float64) (changes []string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		calls, used := 0, time.Duration(0)
		follow(ctx, func() time.Duration {
			look, ends := calls/2, calls%2 == 1
			calls++
			switch {
			case look >= len(loads):
				cancel()
			case ends:
				used += time.Duration(max(loads[look], 0) * float64(lookEvery))
			case loads[look] == stalled:
				watch.Pause(ctx, late)
			}
			return used
		}, func() uint64 {
			if look := calls/2 - 1; look < len(loads) && loads[look] == queueing {
				return longQueue
			}
			return longQueue - 1
		}, func(float64) bool {
			return calls/2 <= len(loads) && loads[calls/2-1] == starving
		}, func(m mode) { changes = append(changes, fmt.Sprint(calls/2, " ", modeNames[m])) })
	})
	return changes[:len(changes)-1]
}

func TestFollowsTheLoad(t *testing.T) {
	calm, between := slices.Repeat([]float64{0.1}, calmLooks), slices.Repeat([]float64{(calmCores + busyCores) / 2}, 2*calmLooks)
	for name, c := range map[string]struct {
		loads []float64
		want  string
	}{
		"calm":              {slices.Concat(calm, calm), "[10 one]"},
		"a burst":           {slices.Concat(calm, []float64{0.9}, calm), "[10 one 11 normal 21 one]"},
		"a stall":           {slices.Concat(calm, []float64{stalled}), "[10 one 11 normal]"},
		"starved":           {slices.Concat(calm, []float64{starving, starving}, calm), "[10 one 11 starved 13 normal 22 one]"},
		"a long queue":      {slices.Concat(calm, []float64{queueing}, calm), "[10 one 11 normal 21 one]"},
		"not calm for long": {slices.Concat(calm[1:], []float64{2}, calm[1:]), "[]"},
		"between the two":   {slices.Concat(between, calm, between), "[30 one]"},
	} {
		if got := fmt.Sprint(changesFor(t, c.loads)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestStartSetsTheRuntime(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	for environment, want := range map[string]int{"": 1, "8": all} {
		t.Setenv("GOMAXPROCS", environment)
		synctest.Test(t, func(t *testing.T) {
			defer Start()()
			watch.Pause(t.Context(), time.Minute)
			if got := runtime.GOMAXPROCS(0); got != want {
				t.Errorf("idle with GOMAXPROCS=%q: %d, want %d", environment, got, want)
			}
		})
		if got := runtime.GOMAXPROCS(0); got != all {
			t.Errorf("after the end: %d, want %d", got, all)
		}
	}
}

func TestStarvedProcessGetsMoreThreadsAndCollectsLess(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	defer runtime.SetDefaultGOMAXPROCS()
	set(normal)
	want := max(runtime.GOMAXPROCS(0), starvedThreads)
	set(oneThread)
	set(starved)
	if got := runtime.GOMAXPROCS(0); got != want {
		t.Errorf("GOMAXPROCS is %d, want %d", got, want)
	}
	if got := debug.SetGCPercent(100); got != starvedGCPercent {
		t.Errorf("GOGC is %d, want %d", got, starvedGCPercent)
	}
}

func TestUsedCPUGrowsWithWork(t *testing.T) {
	for before, began := usedCPU(), time.Now(); usedCPU()-before < 5*time.Millisecond; {
		if time.Since(began) > time.Minute {
			t.Fatal("a busy loop uses no CPU")
		}
	}
}

func TestRunnableCountsWaitingGoroutines(t *testing.T) {
	defer runtime.SetDefaultGOMAXPROCS()
	runtime.GOMAXPROCS(1)

	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	for range 2 * longQueue {
		wg.Go(func() {
			for !stop.Load() {
				runtime.Gosched()
			}
		})
	}
	if n := runnable(); n < longQueue {
		t.Errorf("%d goroutines are runnable, want about %d", n, 2*longQueue)
	}
}
