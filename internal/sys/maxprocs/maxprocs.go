// Package maxprocs adapts GOMAXPROCS to the load of the process and of its machine.
//
// While the load is low, it is 1. A record passes a dozen goroutines. While a processor is idle, Go wakes a thread at each of those
// steps, which costs more than the step. With GOMAXPROCS at 1 they follow each other on one thread.
//
// While other programs keep the machine's cores busy, it is raised in a process with many goroutines. The kernel divides the cores
// among threads, and a broker that creates many topics has ten busy ones for each core. A garbage collection or a burst of goroutines
// then occupies the few threads of the default for longer than a Raft leader may be silent, and Go has no priority that would let a
// heartbeat pass. Even with more threads, a collection is the likeliest moment for that, so the process also collects less often. Its
// memory limit still applies.
package maxprocs

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"syscall"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	lookEvery = 100 * time.Millisecond
	// From busyCores on, work begins to queue for the one thread.
	busyCores = 0.5
	// One thread is enough again after calmLooks samples in a row below calmCores.
	calmCores = 0.4
	calmLooks = 10
	// A sample delayed this much shows that goroutines are queueing, which on a saturated machine may not show as CPU time.
	late = 100 * time.Millisecond
	// So does a queue of this many goroutines. A timer lets the sampling goroutine skip it, but Raft's heartbeats wait in it.
	longQueue = 100
)

// mode is a setting of GOMAXPROCS.
type mode int

const (
	normal mode = iota
	oneThread
	starved
)

func (m mode) gcPercent() int {
	const usual = 100
	if m == starved {
		return starvedGCPercent
	}
	return usual
}

// Start adapts GOMAXPROCS and GOGC until stop is called, which leaves them at their defaults. GOGC in the environment is kept, and
// GOMAXPROCS there keeps both.
func Start() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	if os.Getenv("GOMAXPROCS") == "" {
		wg.Go(func() {
			follow(ctx, usedCPU, runnable, (&starvation{read: threadTimes, goroutines: runtime.NumGoroutine}).look, set)
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func set(m mode) {
	if os.Getenv("GOGC") == "" && metric("/gc/gogc:percent") != uint64(m.gcPercent()) {
		debug.SetGCPercent(m.gcPercent())
	}
	if m == oneThread {
		runtime.GOMAXPROCS(1)
		return
	}
	runtime.SetDefaultGOMAXPROCS() // it follows a container's limit
	if m == starved && runtime.GOMAXPROCS(0) < starvedThreads {
		runtime.GOMAXPROCS(starvedThreads)
	}
}

// follow calls set only for a change, because that stops all goroutines for a moment.
func follow(ctx context.Context, used func() time.Duration, queued func() uint64, isStarved func(cores float64) bool, set func(mode)) {
	defer set(normal)
	current := normal
	calm := 0
	for {
		began := time.Now()
		before := used()
		if !watch.Pause(ctx, lookEvery) {
			return
		}
		took := time.Since(began)
		cores := float64(used()-before) / float64(took)
		limit := calmCores
		if current == oneThread {
			limit = busyCores
		}
		calm = min(calm+1, calmLooks)
		if cores >= limit || took >= lookEvery+late || queued() >= longQueue {
			calm = 0
		}

		next := normal
		if isStarved(cores) {
			next = starved
			calm = 0
		} else if calm == calmLooks {
			next = oneThread
		}
		if next != current {
			current = next
			set(current)
		}
	}
}

// runnable returns how many goroutines wait for a processor.
func runnable() uint64 { return metric("/sched/goroutines/runnable:goroutines") }

func metric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func usedCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
