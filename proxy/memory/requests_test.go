package memory

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"
)

// take grows a hold that must not have to wait.
func take(t *testing.T, h *RequestHold, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := h.Grow(ctx, n); err != nil {
		t.Fatalf("%d of %d bytes: %v", n, h.size, err)
	}
}

// later grows a hold that must wait, and returns what is closed once it has it.
func later(t *testing.T, h *RequestHold, n int) <-chan struct{} {
	t.Helper()
	h.m.mu.Lock()
	before := len(h.m.waiters)
	h.m.mu.Unlock()
	got := make(chan struct{})
	go func() {
		defer close(got)
		if err := h.Grow(t.Context(), n); err != nil {
			t.Errorf("%d of %d bytes: %v", n, h.size, err)
		}
	}()
	for waiting := before; waiting == before; runtime.Gosched() {
		h.m.mu.Lock()
		waiting = len(h.m.waiters)
		h.m.mu.Unlock()
	}
	return got
}

// TestLargeRequestsDoNotWaitForEachOther reads halves of large requests until no further one can
// begin. Each then wants more than is free.
func TestLargeRequestsDoNotWaitForEachOther(t *testing.T) {
	const mb = 1 << 20
	m := NewRequests(256*mb, 100*mb)
	first, second, third := m.Begin(100*mb), m.Begin(100*mb), m.Begin(100*mb)
	take(t, first, 64*mb)
	take(t, second, 64*mb) // 96 are left of what is for large ones
	take(t, third, 16*mb)
	more := later(t, third, 80*mb) // both others would want 36, and 16 would be left
	take(t, first, 100*mb)
	first.release()
	<-more
	take(t, second, 100*mb)
	take(t, third, 100*mb)
	second.release()
	third.release()
	if m.InUse() != 0 || len(m.reading) != 0 || m.small != 0 {
		t.Errorf("%d bytes are held by nobody", m.InUse())
	}
}

// TestSmallRequestsPassLargeOnes fills the memory with large requests.
func TestSmallRequestsPassLargeOnes(t *testing.T) {
	const mb = 1 << 20
	m := NewRequests(64*mb, 56*mb)
	large, next, small := m.Begin(56*mb), m.Begin(10*mb), m.Begin(mb)
	take(t, large, 56*mb)
	waits := later(t, next, mb)
	take(t, small, mb)
	var others []*RequestHold
	for range 7 {
		others = append(others, m.Begin(mb))
		take(t, others[len(others)-1], mb)
	}
	last := m.Begin(mb)
	full := later(t, last, mb)
	small.release()
	<-full
	large.release()
	<-waits
}

// TestLargestRequestLeavesRoom: if a request may need all of the memory, it does not wait for the
// response to a small one, such as a JoinGroup, and does not stop the requests that this response
// depends on.
func TestLargestRequestLeavesRoom(t *testing.T) {
	const mb = 1 << 20
	for _, capacity := range []int{2 * mb, 64 * mb} {
		m := NewRequests(int64(capacity), int64(capacity))
		joins, largest, others := m.Begin(200), m.Begin(capacity), m.Begin(mb-200)
		take(t, joins, 200)
		take(t, largest, capacity)
		take(t, others, mb-200)
	}
}

// TestRequestMemoryModel has many clients read requests of random sizes in random steps. Some give
// up. All others are read completely, and the limit holds.
func TestRequestMemoryModel(t *testing.T) {
	const capacity, largest = 64 << 20, 40 << 20
	for _, reserve := range []bool{true, false} {
		m := NewRequests(capacity, largest)
		if !reserve {
			m = NewRequests(largest, largest)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var wg sync.WaitGroup
		for range 60 {
			wg.Go(func() {
				for range 200 {
					h := m.Begin(1 + rand.IntN([]int{4 << 10, SmallRequest, 8 << 20, largest}[rand.IntN(4)]))
					gone, leave := context.WithCancel(ctx)
					if rand.IntN(10) == 0 {
						time.AfterFunc(time.Duration(rand.IntN(1000))*time.Microsecond, leave)
					}
					for n := SmallRequest; ; n *= 2 {
						if h.isSmall() {
							n = int(h.size)
						}
						if err := h.Grow(gone, n); err != nil {
							if !errors.Is(err, context.Canceled) || ctx.Err() != nil {
								t.Errorf("%d bytes: %v", h.size, err)
							}
							break
						}
						if m.InUse() > m.capacity {
							t.Errorf("%d bytes are held of %d", m.InUse(), m.capacity)
						}
						if n >= int(h.size) {
							break
						}
						runtime.Gosched() // while others take a step
					}
					h.release()
					leave()
				}
			})
		}
		wg.Wait()
		cancel()
		if m.InUse() != 0 || len(m.reading) != 0 || len(m.waiters) != 0 || m.small != 0 {
			t.Errorf("%d bytes are held by nobody, %d requests are read, %d wait", m.InUse(), len(m.reading), len(m.waiters))
		}
	}
}

func BenchmarkRequestMemory(b *testing.B) {
	m := NewRequests(256<<20, 100<<20)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			h := m.Begin(1 << 10)
			if err := h.Grow(b.Context(), 1<<10); err != nil {
				b.Error(err)
			}
			h.release()
		}
	})
}
