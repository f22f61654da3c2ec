package memory

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

const (
	// SmallRequest is the largest request that reserves all its memory at once. Part of the budget is set aside for such
	// requests.
	SmallRequest = 1 << 20
	// smallShare: large requests never take this fraction (1/n) of the memory.
	smallShare = 8
)

// Requests is the memory budget for all connections' requests. A large request reserves in steps as its bytes arrive, so a client
// that only sends a size costs nothing. Half-read large requests could deadlock, so a step is granted only if all of them can
// still be completed in some order (the banker's algorithm). Waiters are served in FIFO order, except that small requests within
// their share overtake large ones.
type Requests struct {
	capacity int64
	reserved int64 // the part of capacity that only small requests may use
	largest  int64 // size of the largest possible request

	mu      sync.Mutex
	used    int64
	small   int64           // of used
	reading []*RequestHold  // partly read large requests, sorted by the bytes that they still need
	waiters []*memoryWaiter // FIFO
}

// RequestHold is the memory of one request. Its methods are called by one
// goroutine at a time.
type RequestHold struct {
	m    *Requests
	size int64 // of the request
	used int64 // guarded by m.mu
}

// memoryWaiter waits for a hold to grow.
type memoryWaiter struct {
	h     *RequestHold
	to    int64
	ready chan struct{} // closed once the hold has it
}

// NewRequests returns a budget of capacity bytes, raised if needed to fit the largest request plus the share for small ones.
// Otherwise one large request could block all other clients while it waits for a response that depends on their requests.
func NewRequests(capacity, largest int64) *Requests {
	if largest <= SmallRequest {
		return &Requests{capacity: capacity, largest: largest, reserved: capacity}
	}
	reserved := max(SmallRequest, capacity/smallShare)
	return &Requests{capacity: max(capacity, largest+reserved), largest: largest, reserved: reserved}
}

// Begin returns the hold of a request of size bytes, which is empty at first.
func (m *Requests) Begin(size int) *RequestHold { return &RequestHold{m: m, size: int64(size)} }

func (h *RequestHold) isSmall() bool { return h.size <= SmallRequest }
func (h *RequestHold) wants() int64  { return h.size - h.used }

// Grow waits until the request may hold n bytes, or the context ends.
func (h *RequestHold) Grow(ctx context.Context, n int) error {
	m := h.m
	to := min(int64(n), h.size)
	m.mu.Lock()
	if h.used >= to || len(m.waiters) == 0 && m.grantLocked(h, to, false, false) {
		m.mu.Unlock()
		return nil
	}
	w := &memoryWaiter{h: h, to: to, ready: make(chan struct{})}
	m.waiters = append(m.waiters, w)
	m.serveLocked() // it may pass those that wait
	m.mu.Unlock()

	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.Index(m.waiters, w); i >= 0 {
		m.waiters = slices.Delete(m.waiters, i, i+1)
		m.serveLocked()
	}
	return context.Cause(ctx)
}

// release gives back what the request holds.
func (h *RequestHold) release() {
	m := h.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if h.used == 0 {
		return
	}
	m.forget(h)
	m.used -= h.used
	if h.isSmall() {
		m.small -= h.used
	}
	h.used = 0
	m.serveLocked()
}

// serveLocked grants what it can, oldest first. m.mu is held.
func (m *Requests) serveLocked() {
	smallWaits := false
	largeWaits := false
	m.waiters = slices.DeleteFunc(m.waiters, func(w *memoryWaiter) bool {
		if m.grantLocked(w.h, w.to, smallWaits, largeWaits) {
			close(w.ready)
			return true
		}
		smallWaits = smallWaits || w.h.isSmall()
		largeWaits = largeWaits || !w.h.isSmall()
		return false
	})
}

// grantLocked grows h to `to` bytes if it is h's turn; smallWaits and largeWaits say which kinds of request are queued ahead. To
// prevent starvation, a new request overtakes only large ones, and only within the share for small ones. m.mu is held.
func (m *Requests) grantLocked(h *RequestHold, to int64, smallWaits, largeWaits bool) bool {
	n := to - h.used
	switch {
	case h.isSmall():
		if smallWaits || m.small+n > m.reserved && (largeWaits || m.used+n > m.capacity) {
			return false
		}
		m.small += n
	case h.used == 0 && (smallWaits || largeWaits), !m.fits(h, n):
		return false
	}
	m.used += n
	m.forget(h)
	h.used = to
	m.remember(h)
	return true
}

// fits reports whether a large request may take n bytes more. m.mu is held.
func (m *Requests) fits(h *RequestHold, n int64) bool {
	room := m.capacity - m.reserved
	if m.used-m.small+n > room || m.used+n > m.capacity {
		return false
	}
	// Simulate finishing the partly read requests, smallest need first. left starts as the memory that is free once all fully
	// read requests are done; each request that fits into it finishes and frees what it holds.
	left := room - n
	for _, r := range m.reading {
		left -= r.used
	}
	own := false // h has finished in the simulation
	for _, r := range m.reading {
		if !own && h.wants()-n <= left {
			own = true
			left += h.used + n
		}
		switch {
		case left >= m.largest:
			return true
		case r == h:
		case r.wants() > left:
			return false
		default:
			left += r.used
		}
	}
	return own || h.wants()-n <= left
}

// remember adds a large request that wants more to those that are being read. m.mu is held.
func (m *Requests) remember(h *RequestHold) {
	if h.isSmall() || h.wants() == 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(m.reading, h, byWants)
	m.reading = slices.Insert(m.reading, at, h)
}

func (m *Requests) forget(h *RequestHold) {
	if h.isSmall() {
		return
	}
	if i := slices.Index(m.reading, h); i >= 0 {
		m.reading = slices.Delete(m.reading, i, i+1)
	}
}

func byWants(a, b *RequestHold) int { return cmp.Compare(a.wants(), b.wants()) }

// Contended reports whether others wait for memory.
func (m *Requests) Contended() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.waiters) > 0
}

// InUse returns the bytes held now.
func (m *Requests) InUse() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}
