// Package watch lets goroutines wait until an index grows or a value changes, so that
// they need not poll.
package watch

import (
	"context"
	"sync"
)

// Index is a number that only grows. The zero value is ready and is 0. Any goroutine may
// call its methods.
type Index struct {
	mu sync.Mutex
	v  uint64
	ch chan struct{} // closed when v grows; nil while no goroutine waits
}

// Set raises the index to v and wakes all waiting goroutines. It ignores a lower v.
func (x *Index) Set(v uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if v <= x.v {
		return
	}
	x.v = v
	if x.ch != nil {
		close(x.ch)
		x.ch = nil
	}
}

// Get returns the index.
func (x *Index) Get() uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.v
}

// Changed returns the index and a channel that is closed when the index grows.
func (x *Index) Changed() (uint64, <-chan struct{}) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ch == nil {
		x.ch = make(chan struct{})
	}
	return x.v, x.ch
}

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
	ch chan struct{}
}

// Set replaces the value and wakes all waiting goroutines.
func (x *Value[T]) Set(v T) {
	x.mu.Lock()
	defer x.mu.Unlock()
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
