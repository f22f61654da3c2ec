package transport

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// standstill blocks the requests of a leader that has yielded. Raft's main loop may hang, but other goroutines send them, which
// would keep the followers from electing a new leader. The requests block instead of failing, because Raft backs off for up to
// 10 s after failures.
type standstill struct {
	over         atomic.Pointer[chan struct{}] // closed by Release; nil if nothing is held
	abstainUntil atomic.Pointer[time.Time]
	received     atomic.Int64 // when bytes last arrived in the middle of a request, in nanoseconds since 1970
}

var errAbstains = errors.New("this node has just yielded, and lets the others stand first")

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

// Hold blocks the leader's entries and heartbeats until Release, and keeps the node from asking for pre-votes for a time. One
// goroutine calls both, in turn.
func (g *GroupTransport) Hold(abstain time.Duration) {
	g.standstill.abstainUntil.Store(new(time.Now().Add(abstain)))
	g.standstill.over.Store(new(make(chan struct{})))
}

// Release ends Hold.
func (g *GroupTransport) Release() {
	if over := g.standstill.over.Swap(nil); over != nil {
		close(*over)
	}
}

func (g *GroupTransport) abstains() bool {
	until := g.standstill.abstainUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// ReceivedWithin reports whether a part of a large request has arrived lately.
func (g *GroupTransport) ReceivedWithin(d time.Duration) bool {
	return time.Since(time.Unix(0, g.standstill.received.Load())) < d
}

func (g *GroupTransport) awaitMainLoop() {
	if over := g.standstill.over.Load(); over != nil {
		select {
		case <-*over:
		case <-g.ctx.Done():
		}
	}
}
