package transport

import (
	"bufio"
	"io"

	"github.com/hashicorp/raft"
)

// If a leader misses the response to its snapshot, it sends the snapshot again. hashicorp/raft
// 1.8.0 installs it a second time. That sets the state machine back and deletes acknowledged
// entries after the snapshot. So Raft does not get a snapshot if this node already has
// everything in it.

// HoldsFunc reports whether a group's log or state machine has the entry with an index and a
// term. Any goroutine may call it.
type HoldsFunc func(index, term uint64) bool

// SkipKnownSnapshots makes the transport skip snapshots whose last entry this node holds.
func (g *GroupTransport) SkipKnownSnapshots(holds HoldsFunc) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.owner.holds = holds
}

// ReceivesSnapshot reports whether a snapshot is being received or installed.
func (g *GroupTransport) ReceivesSnapshot() bool { return len(g.installing) > 0 }

// receiveSnapshot passes a snapshot to Raft. If the node already has its contents, Raft gets a
// heartbeat of the same leader instead. Snapshots are received one after the other, because the
// first may have the contents of the second.
func (g *GroupTransport) receiveSnapshot(s *raft.InstallSnapshotRequest, r *bufio.Reader) (resp any, failed, err error) {
	body := &io.LimitedReader{R: r, N: s.Size}
	// the next request begins after the unread rest
	defer func() {
		if err == nil && body.N > 0 {
			_, err = io.Copy(io.Discard, body)
		}
	}()
	select {
	case g.installing <- struct{}{}:
		defer func() { <-g.installing }()
	case <-g.ctx.Done():
		return nil, nil, raft.ErrTransportShutdown
	}
	g.mu.Lock()
	holds := g.owner.holds
	g.mu.Unlock()
	if holds == nil || !holds(s.LastLogIndex, s.LastLogTerm) {
		return g.askRaft(raft.RPC{Command: s, Reader: body})
	}
	resp, failed, err = g.askRaft(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: s.RPCHeader, Term: s.Term}})
	if beat, ok := resp.(*raft.AppendEntriesResponse); ok && failed == nil && err == nil {
		resp = &raft.InstallSnapshotResponse{RPCHeader: beat.RPCHeader, Term: beat.Term, Success: beat.Success}
	}
	return resp, failed, err
}
