package requests

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/transport"
)

// readIndexTimeout bounds one check.
const readIndexTimeout = 5 * time.Second

// errNoReadIndex is returned when no leader could be asked.
var errNoReadIndex = errors.New("the catalog has no leader that can be reached")

// errCatalogDiverged is returned until this node's catalog is repaired.
var errCatalogDiverged = errors.New("this node's catalog has diverged from that of the other nodes: use another node, and see lockstep status")

// sharedCheck lets callers share one quorum check (ReadIndex, Raft section 6.4). The check must begin after a caller
// arrives. So callers that arrive during one wait for the next, which serves them all.
type sharedCheck struct {
	wake chan struct{} // capacity 1
	last proxy.LastCheck

	mu      sync.Mutex // guards waiting
	waiting []chan error
}

func newSharedCheck() *sharedCheck { return &sharedCheck{wake: make(chan struct{}, 1)} }

// wait returns the result of a check that began after the call.
func (c *sharedCheck) wait(ctx context.Context, closing <-chan struct{}) error {
	ch := make(chan error, 1)
	c.mu.Lock()
	c.waiting = append(c.waiting, ch)
	c.mu.Unlock()
	watch.Signal(c.wake)
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-closing:
		return errClosing
	}
}

// waitSince is wait for a request that arrived earlier. It returns at once if a check that began since then has passed.
func (c *sharedCheck) waitSince(ctx context.Context, arrived time.Time, closing <-chan struct{}) error {
	if c.last.Covers(arrived) {
		return nil
	}
	return c.wait(ctx, closing)
}

// run makes checks until the context ends.
func (c *sharedCheck) run(ctx context.Context, round func(context.Context) error) {
	for range watch.Each(ctx, c.wake) {
		c.mu.Lock()
		asked := c.waiting
		c.waiting = nil
		c.mu.Unlock()
		if len(asked) == 0 {
			continue
		}
		began := time.Now()
		err := round(ctx)
		if err == nil {
			c.last.Passed(began)
		}
		for _, ch := range asked {
			ch <- err
		}
	}
}

// CatalogCurrent returns when this node's catalog has everything that any node acknowledged before the call. A catalog
// that has diverged is never current, whatever its index. Safe for concurrent use.
func (rq *Requests) CatalogCurrent(ctx context.Context) error {
	err := rq.catalogCheck.wait(ctx, rq.ctx.Done())
	if rq.node.Catalog().Divergence() != nil {
		return errCatalogDiverged
	}
	return err
}

// followCatalog gets the leader's read index, and waits until the local catalog has applied it.
func (rq *Requests) followCatalog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readIndexTimeout)
	defer cancel()
	g := rq.node.Catalog()
	for {
		leader, leaderChanged := g.Leader.Changed()
		leading, leadershipChanged := g.Leading.Changed()
		index, err := rq.readIndex(ctx, g, leader, leading)
		if err == nil {
			if _, err = g.Log().Applied().Wait(ctx, index); err != nil {
				return err
			}
			return rq.awaitMinLevel(ctx)
		}
		select {
		case <-leaderChanged:
		case <-leadershipChanged:
		case <-time.After(retryEvery):
		case <-ctx.Done():
			if errors.Is(err, errNoReadIndex) {
				return err
			}
			return fmt.Errorf("%w: %w", errNoReadIndex, err)
		}
	}
}

// readIndex asks the catalog's leader.
func (rq *Requests) readIndex(ctx context.Context, g *raftnode.Group, leader int32, leading *raftnode.Leadership) (uint64, error) {
	switch {
	case leading != nil:
		return rq.confirmedIndex(ctx, g)
	case leader == 0 || leader == rq.cfg.Self:
		return 0, errNoReadIndex
	}
	// Time out early, so that a newly elected leader can still be asked within readIndexTimeout.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	response, err := rq.node.Call(ctx, leader, transport.MethodReadIndex, nil)
	if err != nil {
		return 0, err
	}
	if len(response) != 8 {
		return 0, errNoReadIndex
	}
	return binary.BigEndian.Uint64(response), nil
}

// confirmedIndex returns this node's applied index in the catalog, once a majority has confirmed
// that the node still leads. Every earlier acknowledgement is within that index. It is read last,
// because a follower may have applied an entry, and shown it to clients, before this node.
func (rq *Requests) confirmedIndex(ctx context.Context, g *raftnode.Group) (uint64, error) {
	if g.Leading.Get() == nil {
		return 0, proposer.ErrNotLeader
	}
	if err := rq.confirmLeader(ctx, g); err != nil {
		return 0, err
	}
	var index uint64
	g.Read(func(s *fsm.Group) { index = s.Index })
	return index, nil
}

// handleReadIndex serves transport.MethodReadIndex.
func (rq *Requests) handleReadIndex(ctx context.Context, _ transport.Hello, _ []byte) ([]byte, error) {
	index, err := rq.confirmedIndex(ctx, rq.node.Catalog())
	if err != nil {
		return nil, err
	}
	rq.node.Catalog().SendCommit() // the caller waits until it has applied that index
	return binary.BigEndian.AppendUint64(nil, index), nil
}
