package transactions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// The coordinator retries an endRequest for as long as a broker is down. So a Raft group's leader deduplicates them: it proposes
// each fsm.EndTransaction (an "end") once, and waits once for each marker. Retries share these waits.

// keepEndFor is how long an end is cached after its last request. The retries may have gone to another leader.
const keepEndFor = time.Minute

// proposedEnds holds the ends that this node has proposed and not yet responded to. The zero value is ready.
type proposedEnds struct {
	mu    sync.Mutex // guards the map, and asked and visible of its ends
	byKey map[endKey]*proposedEnd
}

// endKey has the leadership, because another leader may have truncated the markers in between.
type endKey struct {
	leading *raftnode.Leadership
	number  uint64
}

type proposedEnd struct {
	partitions []fsm.TP
	asked      time.Time
	committed  *proposer.Future
	visible    []*pending // by marker
}

// pending is a wait that many may join. err is set when done is closed.
type pending struct {
	done chan struct{}
	err  error
}

func newPending() *pending { return &pending{done: make(chan struct{})} }

func (p *pending) end(err error) { p.err = err; close(p.done) }

func (p *pending) failed() bool { return watch.Closed(p.done) && p.err != nil }

// wait returns the result, or errNotWritten if the context ends first.
func (p *pending) wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return errNotWritten
	}
}

// join returns the end for a request, and whether the caller must propose it. The partitions of a request change when a
// topic is deleted.
func (pe *proposedEnds) join(key endKey, partitions []fsm.TP) (e *proposedEnd, first bool) {
	pe.mu.Lock()
	defer pe.mu.Unlock()
	if pe.byKey == nil {
		pe.byKey = make(map[endKey]*proposedEnd)
	}
	e = pe.byKey[key]
	if first = e == nil || e.committed.Failed() || !slices.Equal(e.partitions, partitions); first {
		e = &proposedEnd{partitions: partitions, committed: proposer.NewFuture()}
		pe.byKey[key] = e
	}
	e.asked = time.Now()
	return e, first
}

func (pe *proposedEnds) drop(key endKey, e *proposedEnd) {
	pe.mu.Lock()
	defer pe.mu.Unlock()
	if pe.byKey[key] == e {
		delete(pe.byKey, key)
	}
}

func (pe *proposedEnds) expire() {
	pe.mu.Lock()
	defer pe.mu.Unlock()
	maps.DeleteFunc(pe.byKey, func(_ endKey, e *proposedEnd) bool { return time.Since(e.asked) > keepEndFor })
}

// waits returns a wait for each marker of a committed end, and the indexes that the caller must start. Failed waits are
// restarted, because a quarantined replica may serve again, unless the marker may have been truncated.
func (pe *proposedEnds) waits(e *proposedEnd, markers int) (all []*pending, start []int) {
	pe.mu.Lock()
	defer pe.mu.Unlock()
	if e.visible == nil {
		e.visible = make([]*pending, markers)
	}
	for i, p := range e.visible {
		if p == nil || p.failed() && !mayBeRemoved(p.err) {
			e.visible[i] = newPending()
			start = append(start, i)
		}
	}
	return slices.Clone(e.visible), start
}

// mayBeRemoved reports whether err means that the marker may be gone from the log, so the end must be proposed again.
func mayBeRemoved(err error) bool {
	return errors.Is(err, apply.ErrTruncated) || errors.Is(err, apply.ErrSkipped)
}

var endTransactionCall = peercall.NewMethod[endRequest, endResponse](transport.MethodEndTransaction, "a request about a transaction")

// endHere serves endTransactionCall.
func (c *Transactions) endHere(ctx context.Context, q endRequest) (response endResponse, err error) {
	if len(q.End.Partitions) == 0 { // their topics were deleted
		return response, nil
	}
	g, leading, err := c.ledHere(q.Group)
	if err != nil {
		return response, err
	}
	key := endKey{leading, q.End.Number}
	e, first := c.ends.join(key, q.End.Partitions)
	if first {
		if c.mayTruncateOlderMarkers(g, q.End.Partitions) {
			q.End.CompletedBelow = 0
		}
		g.Propose(fsm.Control(fsm.KindEndTransaction, q.End), func(r fsm.Result, err error) { e.committed.Complete(r, failure(r, err)) })
	}
	result, err := e.committed.Wait(ctx)
	if err != nil {
		return response, c.inGroup(q.Group, err)
	}
	for _, m := range result.Transaction.Markers {
		if m.Outcome != q.End.Outcome {
			response.Differing = append(response.Differing, m.TP)
		}
	}
	if err = c.awaitMarkers(ctx, e, &result); err == nil || mayBeRemoved(err) {
		c.ends.drop(key, e)
	}
	return response, err
}

// awaitMarkers returns nil when this node's broker has the markers of a committed end.
func (c *Transactions) awaitMarkers(ctx context.Context, e *proposedEnd, result *fsm.Result) error {
	markers := result.Transaction.Markers
	visible, start := c.ends.waits(e, len(markers))
	for _, i := range start {
		c.applier.WhenBatchVisible(markers[i].TP, markers[i].Offset+1, result.At, visible[i].end)
	}
	for i, m := range markers {
		if err := visible[i].wait(ctx); err != nil {
			return fmt.Errorf("the broker of node %d does not have the marker in %s: %w", c.cfg.Self, c.partitionName(m.TP), err)
		}
	}
	return nil
}

var errNotWritten = errors.New("it is not written yet")

// ledHere returns a group that this node leads.
func (c *Transactions) ledHere(group uint32) (*raftnode.Group, *raftnode.Leadership, error) {
	if g := c.node.Group(group); g != nil {
		if leading := g.Leading.Get(); leading != nil {
			return g, leading, nil
		}
	}
	return nil, nil, fmt.Errorf("node %d does not lead Raft group %d", c.cfg.Self, group)
}

// failure returns a proposal's error, or its rejection as an error.
func failure(r fsm.Result, err error) error {
	if err == nil && r.Verdict == fsm.Rejected {
		return errors.New(r.Message)
	}
	return err
}

func (c *Transactions) inGroup(group uint32, err error) error {
	return fmt.Errorf("Raft group %d on node %d: %w", group, c.cfg.Self, err)
}
