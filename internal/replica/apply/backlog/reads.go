package backlog

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// readBytes is how far a group's catch-ups may exceed the group's memory limit. One batch counts for at most a quarter of
	// readBytes, so that no single lane uses all of it.
	readBytes = 16 << 20
	// stuckAfter is how long other lanes wait for a lane whose batch a running broker does not accept.
	stuckAfter = time.Second
)

// Reads limits the bytes that the catch-ups of a Raft group read at the same time. Queue.HasRoom always allows each lane one
// batch, so without Reads a thousand lanes could hold a gigabyte. Lanes take turns in the order in which they asked.
type Reads struct {
	room     *semaphore.Weighted
	brokerUp func() bool
}

// NewReads returns the limit of one Raft group.
func NewReads(brokerUp func() bool) *Reads {
	return &Reads{semaphore.NewWeighted(readBytes), brokerUp}
}

// Begin waits until a batch may be read. Call end when the group's own limit covers the batch, or the broker has it.
func (r *Reads) Begin(ctx context.Context, bytes int) (end func(), err error) {
	n := int64(min(bytes, readBytes/4))
	if err := r.room.Acquire(ctx, n); err != nil {
		return nil, err
	}

	t := &turn{reads: r, bytes: n}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(stuckAfter, t.expire)
	return t.end, nil
}

// turn is one lane's part of Reads.
type turn struct {
	reads *Reads

	mu    sync.Mutex // guards what follows
	bytes int64      // 0: it has ended
	timer *time.Timer
}

func (t *turn) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
	t.reads.room.Release(t.bytes)
	t.bytes = 0
}

// expire ends the turn, so that other lanes can read. If the broker is down, the other lanes could not append either, so the turn
// is extended.
func (t *turn) expire() {
	if t.reads.brokerUp() {
		t.end()
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bytes > 0 {
		t.timer.Reset(stuckAfter)
	}
}
