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
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Recovery from a lost quorum may lose the tail of each Raft log. So a partition may have an open transaction that the catalog
// has lost or considers completed, and that would never time out. So every Raft group aborts its open transactions from before
// the recovery, except those that the coordinator is committing. No transaction begins until then.
//
// This does not wait for any broker, or one offline partition would stop all transactions. For that reason the partitions must not
// forget these transactions yet: a marker that no broker has may still be truncated. The coordinator may not know the
// transaction, so the group's leader then writes the marker again.

// endBelowRequest asks a group's leader to abort the open transactions below a number. It is a peer message.
type endBelowRequest struct {
	Group      uint32   `json:"group"`
	Below      uint64   `json:"floor"`
	Committing []uint64 `json:"committing,omitempty"` // in PrepareCommit, so they stay open; ascending
}

// leftOpen is a transaction that a recovery aborted in a partition.
type leftOpen struct {
	TP     fsm.TP `json:"tp"`
	Number uint64 `json:"number"`
}

// finishRecovery has every group end its older transactions, if a recovery has made that necessary.
func (c *Transactions) finishRecovery(ctx context.Context) {
	var settle txnids.FinishRecovery
	var committing []uint64
	c.read(func(g *fsm.Group, ts *txnids.Transactions) {
		if ts.FinishedRecovery >= g.Recovery {
			return
		}
		settle.Recovery = g.Recovery
		for t := range ts.Uncompleted() {
			if t.Outcome == partlog.Commit {
				committing = append(committing, t.Current.Number)
			}
		}
	})
	if settle.Recovery == 0 {
		return
	}

	below := txnids.FirstNumber(settle.Recovery)
	var aborted []leftOpen
	for _, g := range c.node.Groups() {
		more, err := leaderCall[endBelowRequest, []leftOpen]{group: g, method: endTransactionsBelowCall, here: c.endBelowHere,
			newRequest: func() endBelowRequest { return endBelowRequest{g.ID, below, committing} }}.ask(ctx, c)
		if err != nil {
			return
		}
		aborted = append(aborted, more...)
	}
	settle.Differences = c.differences(aborted)
	for range watch.Polls(ctx, retryEvery) {
		if _, err := c.submit(ctx, fsm.KindFinishRecovery, settle); err == nil {
			c.log.Info("ended the transactions from before the recovery", "left-open", len(aborted), "differences", len(settle.Differences))
			return
		}
	}
}

// maxDifferences bounds a command. The catalog keeps fewer.
const maxDifferences = 100

// differences describes those of the aborted transactions that the catalog may have committed.
func (c *Transactions) differences(aborted []leftOpen) (found []string) {
	if len(aborted) == 0 {
		return nil
	}
	known := make(map[uint64]txnids.TransactionalID)
	newest := uint64(0)
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for t := range ts.All() {
			known[t.Current.Number] = *t
			newest = max(newest, t.Current.Number)
		}
	})
	for _, a := range aborted {
		switch t, ok := known[a.Number]; {
		case len(found) == maxDifferences:
		case ok && t.Outcome == partlog.Commit:
			found = append(found, c.difference(t.Name, a.TP, t.Outcome))
		case !ok && a.Number < newest: // its transactional id has begun later transactions
			found = append(found, fmt.Sprintf("a transaction is aborted in %s, and had ended in the catalog with an outcome that is no longer known", c.partitionName(a.TP)))
		}
	}
	return found
}

var endTransactionsBelowCall = peercall.NewMethod[endBelowRequest, []leftOpen](transport.MethodEndTransactionsBelow, "a request about a transaction")

// endBelowHere serves endTransactionsBelowCall.
func (c *Transactions) endBelowHere(ctx context.Context, q endBelowRequest) (aborted []leftOpen, err error) {
	// A leader has applied all earlier entries, so check leadership before reading the open transactions.
	g, _, err := c.ledHere(q.Group)
	if err != nil {
		return nil, err
	}

	var ends []fsm.EndTransaction
	g.Read(func(s *fsm.Group) {
		ends = s.EndsOfOpenTransactions(partlog.Abort, func(number uint64) bool {
			_, commits := slices.BinarySearch(q.Committing, number)
			return number < q.Below && !commits
		})
	})
	proposed := make([]*proposer.Future, len(ends))
	for i, end := range ends {
		proposed[i] = proposer.NewFuture()
		g.Propose(fsm.Control(fsm.KindEndTransaction, end), proposed[i].Complete)
	}

	for i, end := range ends {
		if err := failure(proposed[i].Wait(ctx)); err != nil {
			return nil, c.inGroup(q.Group, err)
		}
		for _, tp := range end.Partitions {
			aborted = append(aborted, leftOpen{tp, end.Number})
		}
	}
	return aborted, nil
}

// rewriteMarkers proposes the markers that a truncation has removed from a group that this node leads. The partition has kept their
// outcomes, and writes each marker only once, so it does no harm if the coordinator proposes it too.
func (c *Transactions) rewriteMarkers(g *raftnode.Group) {
	if g.Leading.Get() == nil {
		return
	}
	var ends []fsm.EndTransaction
	g.Read(func(s *fsm.Group) { ends = s.EndsOfTruncatedMarkers() })

	ctx, cancel := context.WithTimeout(c.ctx, rewriteTimeout)
	defer cancel()
	for _, end := range ends {
		if err := failure(g.ProposeAndWait(ctx, fsm.Control(fsm.KindEndTransaction, end))); err != nil {
			c.log.Debug("cannot write a truncated marker again yet", "group", g.ID, "error", err)
			return
		}
	}
}

const rewriteTimeout = 5 * time.Second

// mayTruncateOlderMarkers reports whether one of the partitions has a marker of a transaction from before the last recovery that the
// local broker lacks. The partition must not forget that transaction yet.
func (c *Transactions) mayTruncateOlderMarkers(g *raftnode.Group, partitions []fsm.TP) bool {
	ends := make(map[fsm.TP]int64)
	g.Read(func(s *fsm.Group) {
		for _, tp := range partitions {
			if p := s.Partitions[tp]; p != nil && s.Recovery > 0 {
				ends[tp] = p.MarkersEndBelow(txnids.FirstNumber(s.Recovery))
			}
		}
	})

	for tp, end := range ends {
		if end > 0 && !c.applier.Ready(tp, end) {
			return true
		}
	}
	return false
}
