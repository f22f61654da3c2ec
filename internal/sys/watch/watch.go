// Package watch lets goroutines wait until an index grows or a value changes, so that
// they need not poll.
package watch

import (
	"context"
	"sync"
)

// Index is a number that only grows. The zero value is ready and is 0. Any goroutine may
// call its methods.
type Index struct{ value Value[uint64] }

// Set raises the index to v and wakes all waiting goroutines. It ignores a lower v.
func (x *Index) Set(v uint64) {
	x.value.mu.Lock()
	defer x.value.mu.Unlock()
	if v > x.value.v {
		x.value.replace(v)
	}
}

// Get returns the index.
func (x *Index) Get() uint64 { return x.value.Get() }

// Changed returns the index and a channel that is closed when the index grows.
func (x *Index) Changed() (uint64, <-chan struct{}) { return x.value.Changed() }

// Wait returns the index when it is at least v, or the context's error.
func (x *Index) Wait(ctx context.Context, v uint64) (uint64, error) {
	for {
		got, changed := x.Changed()
		if got >= v {
			return got, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return got, context.Cause(ctx)
		}
	}
}

// Value holds the newest version of a value. The zero Value holds the zero T. Any
// goroutine may call its methods.
type Value[T any] struct {
	mu sync.Mutex
	v  T
	ch chan struct{} // closed when v is replaced; nil while no goroutine waits
}

// Set replaces the value and wakes all waiting goroutines.
func (x *Value[T]) Set(v T) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.replace(v)
}

// replace is Set for a caller that holds mu.
func (x *Value[T]) replace(v T) {
	x.v = v
	if x.ch != nil {
		close(x.ch)
		x.ch = nil
	}
}

// Get returns the value.
func (x *Value[T]) Get() T {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.v
}

// Changed returns the value and a channel that is closed when the value is replaced.
func (x *Value[T]) Changed() (T, <-chan struct{}) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ch == nil {
		x.ch = make(chan struct{})
	}
	return x.v, x.ch
}
