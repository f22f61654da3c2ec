// Package memory bounds the bytes of requests and responses that are held at once.
//
// It does not use x/sync/semaphore, which panics if more is released than was acquired. A miscounted request must not crash a node.
package memory

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// Budget is a number of bytes that may be held at once. Waiters are served in their order, so that
// small requests cannot starve a large one.
type Budget struct {
	capacity int64

	mu      sync.Mutex
	used    int64
	waiters []*budgetWaiter // FIFO
}

type budgetWaiter struct {
	n     int64
	ready chan struct{} // closed once n bytes are the waiter's
}

// NewBudget returns a budget of capacity bytes.
func NewBudget(capacity int64) *Budget { return &Budget{capacity: capacity} }

// Acquire waits until n bytes fit, and takes them. If n exceeds the capacity, it takes all of it. It
// returns what it took, for Release, or the cause of ctx's end.
func (b *Budget) Acquire(ctx context.Context, n int64) (int64, error) {
	n = min(n, b.capacity)
	b.mu.Lock()
	if b.takeLocked(n) {
		b.mu.Unlock()
		return n, nil
	}
	w := &budgetWaiter{n: n, ready: make(chan struct{})}
	b.waiters = append(b.waiters, w)
	b.mu.Unlock()

	select {
	case <-w.ready:
		return n, nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-w.ready: // granted at the same time; others may use it
		b.used -= n
	default:
		b.waiters = slices.DeleteFunc(b.waiters, func(o *budgetWaiter) bool { return o == w })
	}
	b.grantLocked()
	return 0, context.Cause(ctx)
}

// TryHold takes n bytes if they are free now. Otherwise it returns nil.
func (b *Budget) TryHold(n int64) *Hold {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.takeLocked(n) {
		return nil
	}
	return NewHold(nil, Part{b, n})
}

func (b *Budget) takeLocked(n int64) bool {
	fits := len(b.waiters) == 0 && b.used+n <= b.capacity
	if fits {
		b.used += n
	}
	return fits
}

// Release gives bytes back.
func (b *Budget) Release(n int64) {
	b.mu.Lock()
	b.used -= n
	b.grantLocked()
	b.mu.Unlock()
}

// grantLocked serves waiters in order while they fit. b.mu is held.
func (b *Budget) grantLocked() {
	for len(b.waiters) > 0 && b.used+b.waiters[0].n <= b.capacity {
		w := b.waiters[0]
		b.waiters = b.waiters[1:]
		b.used += w.n
		close(w.ready)
	}
}

// Contended reports whether others wait for bytes.
func (b *Budget) Contended() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0
}

// InUse returns the bytes held now.
func (b *Budget) InUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// Hold is reference-counted memory of budgets. The last Release gives it back. A nil Hold is valid and holds nothing.
type Hold struct {
	holders   atomic.Int32
	givenBack atomic.Bool // set by the last Release, so that a late Retain cannot release twice
	parts     []Part
	request   *RequestHold // nil unless it holds a request
	buffer    []byte       // returned to the pool on release
}

// Part is what a Hold has of one budget.
type Part struct {
	Budget *Budget
	Bytes  int64
}

// NewHold returns a hold of parts, and of a request's memory if request is not nil.
func NewHold(request *RequestHold, parts ...Part) *Hold {
	h := &Hold{request: request, parts: parts}
	h.holders.Store(1)
	return h
}

// Retain adds a reference.
func (h *Hold) Retain() {
	if h != nil {
		h.holders.Add(1)
	}
}

// Recycle gives a buffer from TakeBuffer back after the last release.
func (h *Hold) Recycle(b []byte) {
	if h != nil {
		h.buffer = b
	}
}

// Release drops a reference.
func (h *Hold) Release() {
	if h == nil || h.holders.Add(-1) != 0 || h.givenBack.Swap(true) {
		return
	}
	if h.buffer != nil {
		PutBuffer(h.buffer)
	}
	for _, p := range h.parts {
		p.Budget.Release(p.Bytes)
	}
	if h.request != nil {
		h.request.release()
	}
}
