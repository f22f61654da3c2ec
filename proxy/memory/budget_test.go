package memory

import (
	"context"
	"errors"
	"runtime"
	"testing"
)

// TestHoldIsGivenBackOnce: the writer of a dead connection may release a request before its
// handler retains it.
func TestHoldIsGivenBackOnce(t *testing.T) {
	b := NewBudget(10)
	n, err := b.Acquire(t.Context(), 4)
	if err != nil {
		t.Fatal(err)
	}
	h := NewHold(nil, Part{Budget: b, Bytes: n})
	h.Release()
	h.Retain()
	h.Release()
	if b.InUse() != 0 {
		t.Errorf("%d bytes are held", b.InUse())
	}
}

// TestBudgetServesInOrder: a small request does not pass a large one that waits. Only a request
// that must wait fails with its context.
func TestBudgetServesInOrder(t *testing.T) {
	b, cause := NewBudget(10), errors.New("the client is gone")
	ended, end := context.WithCancelCause(t.Context())
	end(cause)
	if n, err := b.Acquire(ended, 4); n != 4 || err != nil || b.Contended() {
		t.Fatalf("took %d bytes, %v, contended %t", n, err, b.Contended())
	}
	large := make(chan int64, 1)
	go func() {
		n, _ := b.Acquire(t.Context(), 99)
		large <- n
	}()
	for !b.Contended() {
		runtime.Gosched()
	}
	if n, err := b.Acquire(ended, 1); n != 0 || !errors.Is(err, cause) {
		t.Errorf("a small request took %d bytes, %v", n, err)
	}
	b.Release(4)
	if n := <-large; n != 10 || b.InUse() != 10 || b.Contended() {
		t.Errorf("the large request took %d bytes, %d are held, contended %t", n, b.InUse(), b.Contended())
	}
}
