// Package gather lets a busy node read its producers' requests in rounds.
//
// A small request costs less than waking the node for it. While a Raft group cannot begin its next
// entry anyway, the requests stay in their sockets and wake nobody. They are all read just before
// that entry is made.
package gather

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// longestHold bounds how long a request stays unread, whatever keeps the group from its next entry.
	longestHold = 50 * time.Millisecond
	// longestSweep bounds how long an entry waits for readers. One may be waiting for memory.
	longestSweep = 10 * time.Millisecond
)

// Gate is where the readers of one group's producers wait. Its zero value is open. Any goroutine
// may call its methods.
type Gate struct {
	mu    sync.Mutex
	round *round // nil while the gate is open
}

// round is the readers that wait for the same entry.
type round struct {
	begin   chan struct{}
	overdue *time.Timer
	reading atomic.Int32 // readers that have not finished, and one until it begins
	end     chan struct{}
}

// Close makes readers wait from now on. The caller must Sweep or Open when the group can go on.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.round == nil {
		g.round = g.newRound()
	}
}

// Open lets readers read requests as they come.
func (g *Gate) Open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replace(nil)
}

// Sweep returns when the waiting readers have passed on what their sockets held. Then they wait
// again.
func (g *Gate) Sweep(ctx context.Context) {
	g.mu.Lock()
	r := g.round
	if r == nil {
		g.mu.Unlock()
		return
	}
	g.replace(g.newRound())
	g.mu.Unlock()
	limit := time.NewTimer(longestSweep)
	defer limit.Stop()
	select {
	case <-r.end:
	case <-limit.C:
	case <-ctx.Done():
	}
}

// newRound is called with mu held, like replace.
func (g *Gate) newRound() *round {
	r := &round{begin: make(chan struct{}), end: make(chan struct{})}
	r.reading.Store(1)
	r.overdue = time.AfterFunc(longestHold, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.round == r {
			g.replace(nil)
		}
	})
	return r
}

// replace lets the waiting readers go.
func (g *Gate) replace(next *round) {
	r := g.round
	if g.round = next; r != nil {
		r.overdue.Stop()
		close(r.begin)
		r.leave()
	}
}

// join returns the round that a reader must leave, nil if the gate is open or nil.
func (g *Gate) join() *round {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.round != nil {
		g.round.reading.Add(1)
	}
	return g.round
}

func (r *round) leave() {
	if r != nil && r.reading.Add(-1) == 0 {
		close(r.end)
	}
}
