package divergence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A state is transferred in parts, because it may be larger than a message.
const (
	partBytes     = 4 << 20
	partTimeout   = 30 * time.Second
	maxStateBytes = 1 << 30 // as for a snapshot
)

// stateRequest is the request of transport.MethodState. At offset 0 the node encodes its state anew.
type stateRequest struct {
	Group  uint32 `json:"group"`
	Offset int    `json:"offset"`
}

// statePart is the response of transport.MethodState.
type statePart struct {
	Index uint64 `json:"index"`
	Size  int    `json:"size"` // of the whole state
	Bytes []byte `json:"bytes"`
}

// exports are the encoded states that other nodes are reading.
type exports struct {
	mu       sync.Mutex
	byCaller map[exportKey]*export
}

type exportKey struct {
	node  int32
	group uint32
}

type export struct {
	index  uint64
	state  []byte
	readAt time.Time
}

var stateCall = peercall.NewMethod[stateRequest, statePart](transport.MethodState, "a request for a Raft group's state")

func (c *Checker) handleState(_ context.Context, from transport.Hello, q stateRequest) (statePart, error) {
	g := c.node.Group(q.Group)
	if g == nil || g.Raft() == nil || g.Divergence() != nil {
		return statePart{}, fmt.Errorf("this node has no state of Raft group %d that it trusts", q.Group)
	}

	var fresh *export
	if q.Offset == 0 {
		fresh = new(export)
		fresh.index, fresh.state = g.EncodeState()
	}
	return c.exports.read(exportKey{from.NodeID, q.Group}, q.Offset, fresh)
}

// read returns a part of the caller's export. fresh replaces that export, unless it is nil.
func (e *exports) read(key exportKey, offset int, fresh *export) (statePart, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if fresh != nil {
		e.byCaller[key] = fresh
	}

	x := e.byCaller[key]
	if x == nil || offset < 0 || offset >= len(x.state) {
		return statePart{}, errors.New("this node no longer has that part of the state")
	}
	end := min(offset+partBytes, len(x.state))
	x.readAt = time.Now()
	if end == len(x.state) {
		delete(e.byCaller, key)
	}
	return statePart{Index: x.index, Size: len(x.state), Bytes: x.state[offset:end]}, nil
}

// expire frees the exports whose readers have given up.
func (e *exports) expire() {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.byCaller, func(_ exportKey, x *export) bool { return time.Since(x.readAt) > 2*partTimeout })
}

// fetchState returns another node's encoded state, which has all entries up to index.
func fetchState(ctx context.Context, peers peercall.Caller, node int32, group uint32) (index uint64, state []byte, err error) {
	for {
		call, cancel := transport.WithIdleTimeout(ctx, partTimeout)
		part, err := stateCall.Ask(call, peers, node, stateRequest{group, len(state)})
		cancel()
		if err != nil {
			return 0, nil, err
		}
		if len(part.Bytes) == 0 || part.Size > maxStateBytes || len(state) > 0 && part.Index != index {
			return 0, nil, errors.New("the parts of the state do not fit together")
		}

		index = part.Index
		state = append(state, part.Bytes...)
		if len(state) >= part.Size {
			return index, state, nil
		}
	}
}
