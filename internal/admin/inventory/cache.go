package inventory

import (
	"context"
	"time"

	"lockstep/internal/sys/watch"
)

// forgetAfter is how long a cache keeps a value that nobody renews.
const forgetAfter = 30 * time.Second

// cache loads a value on demand, one load at a time. A load outlives the caller that asked for it, so impatient callers
// cannot cause more loads.
type cache[T any] struct {
	maxAge time.Duration // counts from the end of a load, so that a slow source gets its pause too
	load   func(context.Context) *T
	wanted chan struct{}          // capacity 1
	latest watch.Value[loaded[T]] // only run sets it
}

type loaded[T any] struct {
	value   *T
	expires time.Time
}

func (l loaded[T]) fresh() bool { return time.Now().Before(l.expires) }

func newCache[T any](maxAge time.Duration, load func(context.Context) *T) *cache[T] {
	return &cache[T]{maxAge: maxAge, load: load, wanted: make(chan struct{}, 1)}
}

// get waits for a fresh value. If ctx ends first, it returns the expired one, which may be nil.
func (c *cache[T]) get(ctx context.Context) (*T, error) {
	for latest := range watch.Changes(ctx, c.latest.Changed) {
		if latest.fresh() {
			return latest.value, nil
		}

		watch.Signal(c.wanted)
	}
	return c.latest.Get().value, context.Cause(ctx)
}

func (c *cache[T]) run(ctx context.Context) {
	var forget <-chan time.Time
	for {
		select {
		case <-c.wanted:
			if c.latest.Get().fresh() {
				continue
			}

			value := c.load(ctx)
			c.latest.Set(loaded[T]{value, time.Now().Add(c.maxAge)})
			forget = time.After(forgetAfter)
		case <-forget:
			c.latest.Set(loaded[T]{})
		case <-ctx.Done():
			return
		}
	}
}
