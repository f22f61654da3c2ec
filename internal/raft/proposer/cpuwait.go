package proposer

import (
	"context"
	"runtime"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	// If sched_yield returns within quickYield, no other thread ran. After quickYields such calls in a row, no thread is waiting for
	// this CPU.
	quickYield  = 40 * time.Microsecond
	quickYields = 3

	// On a busy machine one CPU is often briefly idle while work queues on another. So a group sleeps for cpuPause and yields
	// again, up to maxPauses times. Each pause costs pausePrice from a budget of time that was actually yielded to other
	// threads, so an idle machine never pauses.
	cpuPause   = time.Millisecond
	pausePrice = cpuPause / 2
	maxPauses  = 3
)

// cpuWait delays a group's next Raft entry while the CPUs are busy, so that the entry collects more batches. Its zero value is
// ready. Any goroutine may call its methods.
type cpuWait struct {
	yield func() // nil: yieldCPU

	mu     sync.Mutex
	earned time.Duration // time yielded to other threads, and not yet spent on pauses
}

// await yields the CPU until no other thread wants it, for at most the given time.
func (c *cpuWait) await(ctx context.Context, most time.Duration) {
	end := time.Now().Add(most)
	for pauses := 0; ; pauses++ {
		c.earn(c.yieldUntil(end))
		if pauses == maxPauses || time.Until(end) < cpuPause || !c.spend() || !watch.Pause(ctx, cpuPause) {
			return
		}
	}
}

// yieldUntil returns how long other threads ran.
func (c *cpuWait) yieldUntil(end time.Time) (others time.Duration) {
	yield := c.yield
	if yield == nil {
		yield = yieldCPU
	}
	last := time.Now()
	for quick := 0; quick < quickYields && last.Before(end); {
		runtime.Gosched()
		yield()
		now := time.Now()
		quick++
		if now.Sub(last) >= quickYield {
			quick = 0
			others += now.Sub(last)
		}
		last = now
	}
	return others
}

func (c *cpuWait) earn(others time.Duration) {
	if others == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.earned = min(c.earned+others, 2*maxPauses*pausePrice)
}

func (c *cpuWait) spend() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.earned < pausePrice {
		return false
	}
	c.earned -= pausePrice
	return true
}
