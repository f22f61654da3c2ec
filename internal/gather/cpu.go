package gather

import (
	"context"
	"runtime"
	"sync"
	"time"

	"lockstep/internal/watch"
)

const (
	// quickYield is less than another thread's turn takes. After quickYields of them in a row,
	// nobody waits for this CPU.
	quickYield  = 40 * time.Microsecond
	quickYields = 3
	// shortFor is how long CPU counts as short after a wait for it. Each change costs a system call
	// for every connection.
	shortFor = 100 * time.Millisecond

	// On a full machine one CPU is often free for a moment, while work waits for another. So a group
	// looks again after a pause, up to maxPauses times. It earns a pause by waiting pausePrice for others,
	// so a machine with time to spare takes none.
	pause      = time.Millisecond
	pausePrice = pause / 2
	maxPauses  = 3
)

// CPU lets a group's next entry wait while the machine has other work. Its zero value is ready. Any
// goroutine may call its methods.
type CPU struct {
	yield func() // nil: yieldCPU

	mu     sync.Mutex
	waited time.Time     // for others, last
	earned time.Duration // by waiting for others, and not spent on pauses
}

// Short reports whether others have wanted the CPU lately.
func (c *CPU) Short() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.waited) < shortFor
}

// Await lets others run until nobody wants to, or the time is over.
func (c *CPU) Await(ctx context.Context, most time.Duration) {
	end := time.Now().Add(most)
	for pauses := 0; ; pauses++ {
		c.earn(c.yieldUntil(end))
		if pauses == maxPauses || time.Until(end) < pause || !c.spend() || !watch.Pause(ctx, pause) {
			return
		}
	}
}

// yieldUntil returns the time that others took.
func (c *CPU) yieldUntil(end time.Time) (others time.Duration) {
	yield := c.yield
	if yield == nil {
		yield = yieldCPU
	}
	last := time.Now()
	for quick := 0; quick < quickYields && last.Before(end); {
		runtime.Gosched()
		yield()
		now := time.Now()
		if quick++; now.Sub(last) >= quickYield {
			quick, others = 0, others+now.Sub(last)
		}
		last = now
	}
	return others
}

func (c *CPU) earn(others time.Duration) {
	if others == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waited, c.earned = time.Now(), min(c.earned+others, 2*maxPauses*pausePrice)
}

func (c *CPU) spend() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.earned < pausePrice {
		return false
	}
	c.earned -= pausePrice
	return true
}
