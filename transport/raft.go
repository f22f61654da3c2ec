package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// RaftTimeout is how long a Raft request may make no progress.
const RaftTimeout = 10 * time.Second

// raftMaxPool is the number of idle connections that a group keeps to one peer.
const raftMaxPool = 3

// TimeoutNowRequest tells a follower to start an election at once. Unlike the request of hashicorp/raft, it says which
// leadership transfer it belongs to.
type TimeoutNowRequest struct {
	raft.RPCHeader
	// Term and LastIndex are those of the leader.
	Term, LastIndex uint64
}

// ServerID is the Raft server id of a node that bootstrapped the cluster: its decimal node id.
func ServerID(node int32) raft.ServerID { return raft.ServerID(strconv.Itoa(int(node))) }

// NodeOf returns the node of a Raft server id: the decimal number before the first dot. It
// returns 0 if there is no such number.
func NodeOf(id raft.ServerID) int32 {
	number, _, _ := strings.Cut(string(id), ".")
	node, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		return 0
	}
	return int32(node)
}

// RaftTransport makes the Raft transport of one group. It dials a node at its address in
// Peers; the address in Raft's configuration counts only if Peers has none.
//
// Close the returned transport before you wait for raft.Shutdown. Otherwise the shutdown
// waits for dials and requests to dead peers. After Close the group may be opened again.
// Transport.Close closes it, too.
func (t *Transport) RaftTransport(group uint32, logger hclog.Logger, handler RaftHandler) (*GroupTransport, error) {
	if int64(group) >= int64(t.cfg.Self.Groups) {
		return nil, fmt.Errorf("open raft group %d: there are %d", group, t.cfg.Self.Groups)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, fmt.Errorf("open raft group %d: %w", group, ErrClosed)
	}
	if t.groups[group] != nil {
		return nil, fmt.Errorf("raft group %d is open already", group)
	}
	g := &GroupTransport{t: t, group: group, log: logger, handler: handler, pool: make(map[raftTarget][]*RaftStream)}
	g.ctx, g.cancel = context.WithCancel(t.ctx)
	t.groups[group] = g
	return g, nil
}

// wasClosedByPeer reports whether a request failed because its connection had ended.
func wasClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed)
}

// addressOf returns the address of a server, or fallback if Peers has none.
func (t *Transport) addressOf(id raft.ServerID, fallback raft.ServerAddress) raft.ServerAddress {
	addr, err := t.peerAddr(NodeOf(id))
	if err != nil {
		return fallback
	}
	return raft.ServerAddress(addr)
}

// group returns the transport of a group that is open.
func (t *Transport) group(id uint32) (*GroupTransport, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		return g, nil
	}
	return nil, fmt.Errorf("raft group %d is not open on node %d", id, t.cfg.Self.NodeID)
}

// serveRaft serves an accepted Raft stream until it ends.
func (t *Transport) serveRaft(c *conn, group uint32, from Hello) {
	defer func() { _ = c.Close() }()
	if g, err := t.group(group); err == nil { // it may have closed after the handshake
		g.serve(c, &from)
	}
}
