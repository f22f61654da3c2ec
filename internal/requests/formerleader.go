package requests

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A batch can be committed but missing on the local broker, after this node lost leadership or its replica became unusable. Any
// error would make a non-idempotent producer write the batch twice. So the node polls the new leader, and acknowledges the batch
// once the new leader's broker has it.

const (
	askLeaderEvery   = 50 * time.Millisecond
	askLeaderTimeout = time.Second
	maxAsked         = 4096 // batches in one peer request

	// leadingTimeout is how long a batch that the local broker will never get waits for this node to step down. The node keeps
	// leading if no replica is healthier, and the wait blocks later responses on the connection.
	leadingTimeout = 5 * time.Second
)

// committedBatch identifies a batch in a Raft group's log. It is sent between nodes.
type committedBatch struct {
	TP  fsm.TP          `json:"tp"`
	End int64           `json:"end"`
	At  fsm.LogPosition `json:"at"`
}

// brokerWaiter is a committed batch that waits until a broker has it.
type brokerWaiter struct {
	appends []*pendingAppend // the producers' batches in it
	alone   bool             // it is one producer's batch, not merged
	batch   committedBatch
	since   time.Time // when it was committed

	logStart int64 // the partition's log start offset at the commit

	// guarded by the mu of brokerWaiters
	notHere     bool      // the local broker will never confirm the batch
	remoteSince time.Time // when it began to wait for a remote broker; zero if it does not
}

// brokerWaiters holds the batches of one group that wait for a broker.
type brokerWaiters struct {
	wake chan struct{} // a batch may need another node's broker; capacity 1

	mu      sync.Mutex
	waiting map[*brokerWaiter]struct{}
}

func newBrokerWaiters() *brokerWaiters {
	return &brokerWaiters{wake: make(chan struct{}, 1), waiting: make(map[*brokerWaiter]struct{})}
}

func (w *brokerWaiter) responded() bool {
	return !slices.ContainsFunc(w.appends, func(a *pendingAppend) bool { return !a.responded.Load() })
}

func (ws *brokerWaiters) add(w *brokerWaiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.waiting[w] = struct{}{}
}

func (ws *brokerWaiters) remove(w *brokerWaiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.waiting, w)
}

// markNotHere records that only another node's broker can confirm the batch.
func (ws *brokerWaiters) markNotHere(w *brokerWaiter) {
	ws.mu.Lock()
	w.notHere = true
	ws.mu.Unlock()
	watch.Signal(ws.wake)
}

// remote returns the batches that wait for another node's broker, and the appends that have waited too long. It forgets batches
// whose producers already have a response.
func (ws *brokerWaiters) remote(leading bool, now time.Time) (waiting []*brokerWaiter, overdue []*pendingAppend) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w := range ws.waiting {
		if w.responded() {
			delete(ws.waiting, w)
			continue
		}
		if leading && !w.notHere {
			w.remoteSince = time.Time{}
			continue
		}
		if w.remoteSince.IsZero() {
			w.remoteSince = now
		}
		waiting = append(waiting, w)
		for _, a := range w.appends {
			if waited := now.Sub(w.remoteSince); a.idempotent && waited > idempotentTimeout || leading && waited > leadingTimeout {
				overdue = append(overdue, a)
			}
		}
	}
	return waiting, overdue
}

// watchRemote sends the produce responses for batches that wait for another node's broker, until the context ends.
func (rq *Requests) watchRemote(ctx context.Context, g *raftnode.Group) {
	ws := rq.appends[g.ID].waiters
	for {
		leading, leadershipChanged := g.Leading.Changed()
		waiting, overdue := ws.remote(leading != nil, time.Now())
		for _, a := range overdue {
			a.unknown("committed, but no leader's broker has reported the batch yet")
		}
		if len(waiting) > 0 {
			// Do not ask while this node leads: its consumers would not find the acknowledged records.
			if leading == nil {
				rq.askLeader(ctx, g, waiting[:min(len(waiting), maxAsked)])
			}
			if !watch.Pause(ctx, askLeaderEvery) {
				return
			}
			continue
		}
		select {
		case <-leadershipChanged:
		case <-ws.wake:
		case <-ctx.Done():
			return
		}
	}
}

// askLeader acknowledges the batches that the broker of the group's leader has. No later leader
// serves a partition without them, and no truncation removes what a broker has.
func (rq *Requests) askLeader(ctx context.Context, g *raftnode.Group, waiting []*brokerWaiter) {
	leader := g.Leader.Get()
	if leader == 0 || leader == rq.cfg.Self {
		return
	}
	batches := make([]committedBatch, len(waiting))
	for i, w := range waiting {
		batches[i] = w.batch
	}
	visible, err := rq.visibleAt(ctx, leader, batches)
	if err != nil {
		rq.log.Trace("cannot ask the leader about committed batches", "group", g.ID, "node", leader, "error", err)
		return
	}
	for i, w := range waiting {
		if !visible[i] {
			continue
		}
		for _, a := range w.appends {
			a.acknowledge(w.logStart)
		}
	}
}

// visibleAt asks a node which of the batches its broker has.
func (rq *Requests) visibleAt(ctx context.Context, node int32, batches []committedBatch) (visible []bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, askLeaderTimeout)
	defer cancel()
	visible, err = visibleCall.Ask(ctx, rq.node, node, batches)
	if err == nil && len(visible) != len(batches) {
		err = fmt.Errorf("%d results for %d batches", len(visible), len(batches))
	}
	return visible, err
}

var visibleCall = peercall.NewMethod[[]committedBatch, []bool](transport.MethodVisible, "a request about committed batches")

// handleVisible serves visibleCall. It does not wait for the broker.
func (rq *Requests) handleVisible(_ context.Context, batches []committedBatch) ([]bool, error) {
	visible := make([]bool, len(batches))
	for i, b := range batches {
		if !rq.applier.Ready(b.TP, b.End) {
			continue
		}
		outcome := make(chan error, 1) // after a truncation another batch may have the offsets
		rq.applier.WhenBatchVisible(b.TP, b.End, b.At, func(err error) { outcome <- err })
		select {
		case err := <-outcome:
			visible[i] = err == nil
		default: // it stopped being ready just now
		}
	}
	return visible, nil
}
