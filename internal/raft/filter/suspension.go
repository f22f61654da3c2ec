package filter

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// suspension keeps this invariant: a leader that has given up its term does not keep its followers from electing another.
//
// The library cannot be told to step down, and its main loop may hang while other goroutines go on sending heartbeats. So this
// filter blocks the leader's requests. They do not fail, because Raft backs off for up to 10 s after failures.
type suspension struct {
	passAll
	over         atomic.Pointer[chan struct{}] // closed by Resume; nil if nothing is blocked
	abstainUntil atomic.Pointer[time.Time]
}

var errAbstains = errors.New("this node has just stepped down, and lets the others start an election first")

func (f *suspension) beforeSend(out *outgoing) error {
	switch out.request.(type) {
	case *raft.RequestPreVoteRequest:
		if until := f.abstainUntil.Load(); until != nil && time.Now().Before(*until) {
			return errAbstains
		}
	case *raft.AppendEntriesRequest:
		if over := f.over.Load(); over != nil {
			select {
			case <-*over:
			case <-out.ctx.Done():
				return raft.ErrTransportShutdown
			}
		}
	}
	return nil
}

// Suspend blocks the leader's entries and heartbeats until Resume, and keeps the node from asking for pre-votes for a time. One
// goroutine calls both, in turn.
func (t *Transport) Suspend(abstain time.Duration) {
	t.suspension.abstainUntil.Store(new(time.Now().Add(abstain)))
	t.suspension.over.Store(new(make(chan struct{})))
}

// Resume ends Suspend.
func (t *Transport) Resume() {
	if over := t.suspension.over.Swap(nil); over != nil {
		close(*over)
	}
}
