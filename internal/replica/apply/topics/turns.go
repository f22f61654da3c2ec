package topics

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// changesAtOnce is how many topics are created or deleted at the same time. Kafka works them off one by one, and any other change
// waits behind them. A topic takes its turn after the lock of its name.
const changesAtOnce = 256

// changeTurns lets changesAtOnce topics be changed, in the order in which they ask.
type changeTurns struct {
	free *semaphore.Weighted

	mu        sync.Mutex
	turns     map[uint64]time.Time // when each topic got its turn; zero while it waits
	lastEnded time.Time
}

func newChangeTurns() *changeTurns {
	return &changeTurns{free: semaphore.NewWeighted(changesAtOnce), turns: make(map[uint64]time.Time)}
}

// take waits for a topic's turn. The caller holds the lock of the topic's name.
func (t *changeTurns) take(ctx context.Context, id uint64) (end func(), err error) {
	t.locked(func() { t.turns[id] = time.Time{} })
	if err := t.free.Acquire(ctx, 1); err != nil {
		t.locked(func() { delete(t.turns, id) })
		return nil, context.Cause(ctx)
	}

	t.locked(func() { t.turns[id] = time.Now() })
	return func() {
		t.locked(func() {
			delete(t.turns, id)
			t.lastEnded = time.Now()
		})
		t.free.Release(1)
	}, nil
}

func (t *changeTurns) locked(do func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	do()
}

func (t *changeTurns) advanced(id uint64) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	began, asked := t.turns[id]
	if asked && began.IsZero() {
		return t.lastEnded
	}
	return began
}

// Advanced returns when a topic got its turn to be changed on the broker or, while it waits, when the queue last moved. It is zero
// for any other topic.
func (k *Keeper) Advanced(id uint64) time.Time { return k.changing.advanced(id) }
