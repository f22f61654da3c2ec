package transactions

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lockstep/internal/raft/raftnode"
	"lockstep/transport/peercall"
)

const (
	// callTimeout bounds one request to a leader. Another node may lead by then.
	callTimeout = 2 * time.Second
	// firstPause is the pause after the first failure. It doubles up to retryEvery.
	firstPause = 5 * time.Millisecond

	// A peer rejects more than 256 concurrent calls, including status announcements. Retries have their own slots, so that an
	// offline partition does not block other transactions.
	firstCalls    = 96
	repeatedCalls = 32
)

// callSlots bounds the calls to each node. The zero value is ready.
type callSlots struct {
	mu     sync.Mutex
	byNode map[slotKey]chan struct{}
}

type slotKey struct {
	node   int32
	repeat bool
}

func (s *callSlots) of(node int32, repeat bool) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode[slotKey{node, false}] == nil {
		if s.byNode == nil {
			s.byNode = make(map[slotKey]chan struct{})
		}
		s.byNode[slotKey{node, false}] = make(chan struct{}, firstCalls)
		s.byNode[slotKey{node, true}] = make(chan struct{}, repeatedCalls)
	}
	return s.byNode[slotKey{node, repeat}]
}

// leaderCall is a request to the leader of a group, which may be this node.
type leaderCall[Q, A any] struct {
	group      *raftnode.Group
	method     peercall.Method[Q, A]
	here       func(context.Context, Q) (A, error)
	newRequest func() Q    // for each try
	failed     func(error) // may be nil
}

// ask retries the request with backoff until it succeeds or the context ends.
func (l leaderCall[Q, A]) ask(ctx context.Context, c *Transactions) (A, error) {
	for pause := firstPause; ; pause = min(2*pause, retryEvery) {
		leader, leaderChanged := l.group.Leader.Changed()
		_, leadingChanged := l.group.Leading.Changed()
		response, err := l.try(ctx, c, leader, pause > firstPause)
		if err == nil {
			return response, nil
		}
		if l.failed != nil {
			l.failed(err)
		}
		select {
		case <-leaderChanged:
		case <-leadingChanged:
		case <-time.After(pause):
		case <-ctx.Done():
			return response, err
		}
	}
}

func (l leaderCall[Q, A]) try(ctx context.Context, c *Transactions, leader int32, repeat bool) (response A, err error) {
	if leader == 0 {
		return response, fmt.Errorf("Raft group %d has no leader", l.group.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	slots := c.calls.of(leader, repeat)
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return response, fmt.Errorf("node %d has not responded to earlier requests yet", leader)
	}
	if leader == c.cfg.Self {
		return l.here(ctx, l.newRequest())
	}
	return l.method.Ask(ctx, c.node, leader, l.newRequest())
}
