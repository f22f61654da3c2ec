package transactions

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// prepared is a transaction in PrepareCommit or PrepareAbort, whose markers are being written.
type prepared struct {
	id      string
	decided fsm.EndTransaction // with the partitions of all groups
	since   time.Time

	// guarded by Transactions.mu
	marked    bool   // all markers are written, and CompleteTransaction is proposed
	lastError string // the last failure
}

// endRequest asks a group's leader to end a transaction. It is a peer message.
type endRequest struct {
	Group uint32             `json:"group"`
	End   fsm.EndTransaction `json:"end"`
}

// endResponse is sent when the leader's broker has every marker. No truncation removes them then.
type endResponse struct {
	Differing []fsm.TP `json:"differing,omitempty"` // partitions with the opposite outcome; only after a quorum recovery
}

// end has all Raft groups write the markers in parallel, then completes the transaction. It stops if the leadership ends.
func (c *Transactions) end(ctx context.Context, e *prepared) {
	failpoint.Hit(failpoint.TransactionDecided)
	var groups []uint32
	c.read(func(g *fsm.Group, _ *txnids.Transactions) {
		for _, tp := range e.decided.Partitions {
			if group, exists := groupOf(g.Catalog, tp); exists && !slices.Contains(groups, group) {
				groups = append(groups, group)
			}
		}
	})
	responses := watch.Gather(groups, func(group uint32) endResponse { return c.endIn(ctx, group, e) })
	if ctx.Err() != nil {
		return
	}
	complete := txnids.CompleteTransaction{Number: e.decided.Number}
	for _, group := range groups {
		for _, tp := range responses[group].Differing {
			complete.Differences = append(complete.Differences, c.difference(e.id, tp, e.decided.Outcome))
		}
	}
	failpoint.Hit(failpoint.TransactionMarked)
	for !c.complete(ctx, e, complete) && watch.Pause(ctx, retryEvery) {
	}
}

// groupOf returns the Raft group of a partition, unless its topic is deleted.
func groupOf(c *fsm.Catalog, tp fsm.TP) (group uint32, exists bool) {
	t := c.Topics[tp.Topic]
	if t == nil || t.State == fsm.TopicDeleting || int(tp.Partition) >= len(t.Groups) {
		return 0, false
	}
	return t.Groups[tp.Partition], true
}

// endIn sends the endRequest to a Raft group's leader, and retries until it succeeds or the context ends.
func (c *Transactions) endIn(ctx context.Context, group uint32, e *prepared) endResponse {
	newRequest := func() endRequest {
		q := endRequest{group, fsm.EndTransaction{Transaction: e.decided.Transaction, Outcome: e.decided.Outcome}}
		c.read(func(g *fsm.Group, ts *txnids.Transactions) {
			if ts.FinishedRecovery == g.Recovery { // until then finishRecovery aborts and reports older transactions
				q.End.CompletedBelow = min(g.CompletedBelow(), q.End.Number)
			}
			for _, tp := range e.decided.Partitions {
				if in, exists := groupOf(g.Catalog, tp); exists && in == group {
					q.End.Partitions = append(q.End.Partitions, tp)
				}
			}
		})
		return q
	}
	failed := func(err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		e.lastError = err.Error()
	}
	response, err := leaderCall[endRequest, endResponse]{c.node.Group(group), endTransactionCall, c.endHere, newRequest, failed}.ask(ctx, c)
	if err == nil {
		failpoint.Hit(failpoint.TransactionGroupEnded)
	}
	return response
}

// complete proposes CompleteTransaction. The id's next waiting request is proposed right after, to share the Raft entry.
func (c *Transactions) complete(ctx context.Context, e *prepared, complete txnids.CompleteTransaction) bool {
	completed := proposer.NewFuture()
	cmd := fsm.Control(fsm.KindCompleteTransaction, complete)
	c.mu.Lock()
	c.node.Catalog().Propose(cmd, func(r fsm.Result, err error) {
		if err == nil && r.Transaction != nil && r.Transaction.Changed {
			c.counts.ended(e.decided.Outcome).Add(1)
		}
		completed.Complete(r, err)
	})
	e.marked = true
	if t := c.tracked[e.id]; t != nil {
		c.advance(t)
	}
	c.mu.Unlock()
	r, err := completed.Wait(ctx)
	if err != nil && ctx.Err() != nil {
		return false
	}
	ok := err == nil && r.Transaction != nil
	c.mu.Lock()
	e.marked = ok
	c.mu.Unlock()
	c.followID(e.id)
	return ok
}

func (c *Transactions) partitionName(tp fsm.TP) string {
	name := tp.String()
	c.read(func(g *fsm.Group, _ *txnids.Transactions) {
		if t := g.Catalog.Topics[tp.Topic]; t != nil {
			name = fmt.Sprintf("%s/%d", t.Name, tp.Partition)
		}
	})
	return name
}

// difference describes a transaction whose marker in a partition does not say what the catalog says.
func (c *Transactions) difference(id string, tp fsm.TP, inCatalog partlog.Outcome) string {
	if inCatalog == partlog.Abort {
		return fmt.Sprintf("a transaction of %.200q is committed in %s, and aborted in the catalog", id, c.partitionName(tp))
	}
	return fmt.Sprintf("a transaction of %.200q is aborted in %s, and committed in the catalog", id, c.partitionName(tp))
}
