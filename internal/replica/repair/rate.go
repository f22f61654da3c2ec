package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/watch"
)

// rateLimiter applies a setting in bytes per second. Rate 0 means no limit, as in the zero value. Unlike a throttle.Gate, it makes
// a caller wait for its own bytes, so that even one large read keeps to the setting.
type rateLimiter struct {
	rate int64
	gate *throttle.Gate // an additional, adaptive limit; may be nil
	owed atomic.Int64   // see takeInBulk

	mu     sync.Mutex // guards what follows
	bucket throttle.Bucket
}

// take takes n bytes and waits until the rate allows them.
func (l *rateLimiter) take(ctx context.Context, n int64) error {
	if wait := l.reserve(n); wait > 0 && !watch.Pause(ctx, wait) {
		return context.Cause(ctx)
	}
	return l.gate.Take(ctx, n)
}

// bulkBytes is how many bytes of small reads accumulate before one of them waits for the rate limit.
const bulkBytes = 256 << 10

// takeInBulk is take for reads that are often small. Each would otherwise queue behind the large reads of all copies.
func (l *rateLimiter) takeInBulk(ctx context.Context, n int64) error {
	if l.owed.Add(n) < bulkBytes {
		return nil
	}
	return l.take(ctx, l.owed.Swap(0))
}

// reserve takes n bytes and returns how long the caller must wait for the refill.
func (l *rateLimiter) reserve(n int64) time.Duration {
	if l.rate <= 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bucket.Take(n, l.rate, time.Second)
}
