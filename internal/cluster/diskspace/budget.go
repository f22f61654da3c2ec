package diskspace

import (
	"context"
	"math"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	// onDiskAfter is how long a write to the broker may take to show up in the disk's free space.
	onDiskAfter = time.Second

	unlimited  = math.MaxInt64
	unmeasured = math.MinInt64
)

// budget limits what replica copies and restores may write. They can fill the disk between two measurements of the free space,
// so their bytes are counted in between.
type budget struct {
	spare watch.Value[int64] // free bytes above disk.reserve at the last measurement

	mu            sync.Mutex
	recent, older int64 // bytes granted, which the measurement may not include yet
	agedAt        time.Time
	waiting       int // callers of Take that are blocked by the reserve
}

// measured records the result of a measurement that began at the given time.
func (b *budget) measured(at time.Time, spare int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at.Sub(b.agedAt) >= onDiskAfter {
		b.older = b.recent
		b.recent = 0
		b.agedAt = time.Now()
	}
	b.spare.Set(spare)
}

// take grants n bytes if they fit. Otherwise it returns a channel that is closed at the next measurement.
func (b *budget) take(n int64) (spare int64, again <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if spare, again = b.spare.Changed(); b.recent+b.older+n > spare {
		return spare, again
	}
	b.recent += n
	return spare, nil
}

func (b *budget) wait(more int) (waiting int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting += more
	return b.waiting
}

// Take blocks until a copy or a restore may write n bytes to the broker without going below disk.reserve. While the reserve
// blocks it, show is called with the reason, and with "" afterwards. Any goroutine.
//
// Only the broker's disks count: the disk of data_dir regains its space when the copies end.
func (g *Guard) Take(ctx context.Context, n int64, show func(why string)) error {
	for shown := false; ; {
		spare, again := g.budget.take(n)
		if again == nil {
			return nil
		}
		if !shown && spare != unmeasured && spare < n {
			shown = true
			g.budget.wait(1)
			show("it waits, because the broker's disk has reached disk.reserve: delete a topic, lower a retention or add space")
			defer func() {
				g.budget.wait(-1)
				show("")
			}()
		}
		select {
		case <-again:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
