package throttle

import (
	"context"
	"sync/atomic"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	// burst is the bucket's capacity, as time at the current rate. It also makes up for timers that are late.
	burst = 10 * time.Millisecond
	// leastTurn is the minimum cost for which a caller waits. If each small batch queued behind the large batches of other copies,
	// a partition of small batches would get a thousandth of their rate.
	leastTurn = 256 << 10
	// longestPause is how often a waiting caller rereads the rate.
	longestPause = 100 * time.Millisecond
)

// Gate is a first-come, first-served token bucket at the Throttle's rate. A nil Gate has no limit.
type Gate struct {
	rate *atomic.Int64
	used atomic.Int64
	held atomic.Bool
	owed atomic.Int64 // small pieces of work that have passed without a turn

	turn   chan struct{} // its token guards what follows
	bucket Bucket
}

func newGate(rate *atomic.Int64) *Gate { return &Gate{rate: rate, turn: make(chan struct{}, 1)} }

// Rate returns the Cost that may pass in a second, 0 if there is no limit.
func (g *Gate) Rate() int64 {
	if g == nil {
		return 0
	}
	return g.rate.Load()
}

// Take waits until the bucket is out of debt, then subtracts cost. Small costs add up, and the caller that completes
// leastTurn waits for them all.
func (g *Gate) Take(ctx context.Context, cost int64) error {
	if g == nil {
		return nil
	}
	defer g.used.Add(cost)
	if g.Rate() == 0 {
		return nil
	}
	if cost < leastTurn {
		if g.owed.Add(cost) < leastTurn {
			return nil
		}
		cost = g.owed.Swap(0)
	}

	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for {
		rate := g.Rate()
		if rate == 0 {
			return nil
		}
		debt := g.bucket.Take(0, rate, burst)
		if debt == 0 {
			g.bucket.Take(cost, rate, burst)
			return nil
		}
		g.held.Store(true)
		if !watch.Pause(ctx, min(debt+time.Millisecond, longestPause)) {
			return context.Cause(ctx)
		}
	}
}

// passed returns the cost that has passed the gate since the last call, and whether any caller had to wait.
func (g *Gate) passed() (cost int64, held bool) { return g.used.Swap(0), g.held.Swap(false) }
