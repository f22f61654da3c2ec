package transport

import (
	"context"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// standstill blocks a leader's requests while Raft's main loop is stalled. Other goroutines send them, which would keep the
// followers from electing a new leader. The requests block instead of failing, because Raft backs off for up to 10 s after
// failures.
type standstill struct {
	over atomic.Pointer[chan struct{}] // closed when the stall ends; nil if there is none
}

// ReachMainLoop reports whether Raft's main loop takes a request before ctx ends. The request has no
// header, so Raft refuses it without any effect.
func (g *GroupTransport) ReachMainLoop(ctx context.Context) bool {
	select {
	case g.requests <- raft.RPC{Command: struct{}{}, RespChan: make(chan raft.RPCResponse, 1)}:
		return true
	case <-ctx.Done():
		return false
	}
}

// SetStandsStill says whether Raft's main loop stands still. One goroutine calls it, at each change.
func (g *GroupTransport) SetStandsStill(still bool) {
	if still {
		g.standstill.over.Store(new(make(chan struct{})))
	} else if over := g.standstill.over.Swap(nil); over != nil {
		close(*over)
	}
}

// StandsStill returns what SetStandsStill last set.
func (g *GroupTransport) StandsStill() bool { return g.standstill.over.Load() != nil }

func (g *GroupTransport) awaitMainLoop() {
	if over := g.standstill.over.Load(); over != nil {
		select {
		case <-*over:
		case <-g.ctx.Done():
		}
	}
}
