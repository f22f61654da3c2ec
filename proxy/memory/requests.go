package memory

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

const (
	// SmallRequest is the largest request that takes its memory at once. Some of these can always
	// be read. Most requests are not larger.
	SmallRequest = 1 << 20
	// smallShare: large requests never take this fraction (1/n) of the memory.
	smallShare = 8
)

// Requests is the memory for all connections' requests. A large request takes it in steps, as its
// bytes arrive, so a client that only claims a size costs nothing. Several large requests that are
// half read could wait for each other for ever. So no step is granted after which they could not all
// be read completely, one after the other (the banker's algorithm). Otherwise requests are served in
// their order, but small ones that fit into their share do not wait for large ones.
type Requests struct {
	capacity int64
	reserved int64 // of capacity, for small requests
	largest  int64 // possible request

	mu      sync.Mutex
	used    int64
	small   int64           // of used
	reading []*RequestHold  // large ones that have some memory and want more, by what they want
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

// NewRequests returns memory of capacity bytes. If the largest request leaves less than the share of
// small ones, the capacity is raised: one upload could otherwise stop all other clients, and wait for
// responses that only their requests bring about.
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
	m, to := h.m, min(int64(n), h.size)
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
	smallWaits, largeWaits := false, false
	m.waiters = slices.DeleteFunc(m.waiters, func(w *memoryWaiter) bool {
		if m.grantLocked(w.h, w.to, smallWaits, largeWaits) {
			close(w.ready)
			return true
		}
		smallWaits, largeWaits = smallWaits || w.h.isSmall(), largeWaits || !w.h.isSmall()
		return false
	})
}

// grantLocked lets a request hold up to to bytes if it is its turn; smallWaits and largeWaits say
// what waits before it. A request that has nothing yet overtakes only large ones, and only within the
// share of small ones. Otherwise others could wait for ever. m.mu is held.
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
	// left is what is free when all complete requests are done. A request that can be read with it then gives back what
	// it holds. Those that want least come first.
	left := room - n
	for _, r := range m.reading {
		left -= r.used
	}
	own := false // h was read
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
