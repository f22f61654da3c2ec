package transactions

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// Recovery from a lost quorum may lose the tail of each Raft log. So a partition may have an open transaction that the catalog
// has lost or considers completed, and that would never time out. Once the catalog's transactions are all completed, every Raft
// group aborts its open transactions below the catalog's next number. No transaction begins until then.

// endBelowRequest asks a group's leader to end the transactions below a number. It is a peer message.
type endBelowRequest struct {
	Group          uint32 `json:"group"`
	CompletedBelow uint64 `json:"floor"`
}

// leftOpen is a transaction that a recovery aborted in a partition.
type leftOpen struct {
	TP     fsm.TP `json:"tp"`
	Number uint64 `json:"number"`
}

// finishRecovery has every group end its older transactions, if a recovery has made that necessary.
func (c *Transactions) finishRecovery(ctx context.Context) {
	var settle txnids.FinishRecovery
	var completedBelow uint64
	c.read(func(g *fsm.Group, ts *txnids.Transactions) {
		if _, unended := ts.Count(); ts.FinishedRecovery < g.Recovery && unended == 0 {
			settle.Recovery, completedBelow = g.Recovery, g.CompletedBelow()
		}
	})
	if completedBelow == 0 {
		return
	}
	var aborted []leftOpen
	for _, g := range c.node.Groups() {
		more, err := leaderCall[endBelowRequest, []leftOpen]{group: g, method: transport.MethodEndTransactionsBelow, here: c.endBelowHere,
			newRequest: func() endBelowRequest { return endBelowRequest{g.ID, completedBelow} }}.ask(ctx, c)
		if err != nil {
			return
		}
		aborted = append(aborted, more...)
	}
	settle.Differences = c.differences(aborted)
	for ok := true; ok; ok = watch.Pause(ctx, retryEvery) {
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
	known, newest := make(map[uint64]txnids.TransactionalID), uint64(0)
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for t := range ts.All() {
			known[t.Current.Number], newest = *t, max(newest, t.Current.Number)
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

// endBelowHere serves transport.MethodEndTransactionsBelow.
func (c *Transactions) endBelowHere(ctx context.Context, q endBelowRequest) (aborted []leftOpen, err error) {
	// A leader has applied all earlier entries, so check leadership before reading the open transactions.
	g, _, err := c.ledHere(q.Group)
	if err != nil {
		return nil, err
	}
	g.Read(func(s *fsm.Group) {
		for _, tp := range slices.SortedFunc(maps.Keys(s.Partitions), fsm.TP.Compare) {
			for _, t := range s.Partitions[tp].OpenTransactions() {
				if t.Number < q.CompletedBelow {
					aborted = append(aborted, leftOpen{tp, t.Number})
				}
			}
		}
	})
	if err := failure(g.ProposeAndWait(ctx, fsm.Control(fsm.KindEndTransactionsBelow, fsm.EndTransactionsBelow{Number: q.CompletedBelow}))); err != nil {
		return nil, c.inGroup(q.Group, err)
	}
	return aborted, nil
}
