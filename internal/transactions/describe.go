package transactions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

func stateOf(t *txnids.TransactionalID, partitions bool) proxy.TransactionState {
	s := proxy.TransactionState{ID: t.Name, Producer: t.Producer, Epoch: t.Epoch, Timeout: time.Duration(t.TimeoutMs) * time.Millisecond}
	switch commit := t.Outcome == partlog.Commit; {
	case t.State == txnids.TransactionEmpty:
		s.State = "Empty"
	case t.State == txnids.TransactionOpen:
		s.State = "Ongoing"
	case t.State == txnids.TransactionPrepared && commit:
		s.State = "PrepareCommit"
	case t.State == txnids.TransactionPrepared:
		s.State = "PrepareAbort"
	case commit:
		s.State = "CompleteCommit"
	default:
		s.State = "CompleteAbort"
	}
	if t.Uncompleted() {
		s.Began = time.UnixMilli(t.BeganMs)
	}
	if partitions {
		for _, tp := range t.Partitions {
			s.Partitions = append(s.Partitions, proxy.TopicPartition(tp))
		}
	}
	return s
}

// ListTransactions implements proxy.Transactions. While no coordinator is known it fails: clients ask every node, and
// would take empty responses for a complete list.
func (c *Transactions) ListTransactions(ctx context.Context) (all []proxy.TransactionState, err error) {
	g := c.node.Catalog()
	leads := g.Leading.Get() != nil
	if leader := g.Leader.Get(); !leads && leader != 0 && leader != c.cfg.Self {
		return nil, nil
	}
	if !leads || c.requests.CatalogCurrent(ctx) != nil {
		return nil, proxy.Errorf(kerr.CoordinatorLoadInProgress, "the transaction coordinator is not known yet")
	}
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for t := range ts.All() {
			all = append(all, stateOf(t, false))
		}
	})
	slices.SortFunc(all, func(a, b proxy.TransactionState) int { return strings.Compare(a.ID, b.ID) })
	return all, nil
}

// DescribeTransactions implements proxy.Transactions.
func (c *Transactions) DescribeTransactions(ctx context.Context, ids []string) (map[string]proxy.TransactionState, error) {
	if c.node.Catalog().Leading.Get() == nil || c.requests.CatalogCurrent(ctx) != nil {
		return nil, proxy.Errorf(kerr.NotCoordinator, "this node does not coordinate transactions")
	}
	found := make(map[string]proxy.TransactionState)
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for _, id := range ids {
			if t := ts.Named(id); t != nil && found[id].ID == "" { // a request may repeat an id
				found[id] = stateOf(t, true)
			}
		}
	})
	return found, nil
}

// readPartition calls f with a partition, unless this node does not have it.
func (c *Transactions) readPartition(tp proxy.TopicPartition, f func(*fsm.Group, *fsm.Partition)) (known bool) {
	if g := c.view.GroupOf(tp.Topic, tp.Partition); g != nil {
		g.Read(func(s *fsm.Group) {
			if p := s.Partitions[fsm.TP(tp)]; p != nil {
				known = true
				f(s, p)
			}
		})
	}
	return known
}

// StableOffset implements proxy.Transactions.
func (c *Transactions) StableOffset(tp proxy.TopicPartition) (stable, end int64, known bool) {
	known = c.readPartition(tp, func(_ *fsm.Group, p *fsm.Partition) {
		stable = max(p.StableOffset(), p.LogStart)
		end = p.NextOffset
	})
	return stable, end, known
}

// Producers implements proxy.Transactions.
func (c *Transactions) Producers(tp proxy.TopicPartition) (all []proxy.ProducerState, err error) {
	group := c.view.GroupOf(tp.Topic, tp.Partition)
	known := group != nil && c.readPartition(tp, func(g *fsm.Group, p *fsm.Partition) {
		for _, s := range p.Producers() {
			all = append(all, proxy.ProducerState{Producer: s.Producer, Epoch: s.Epoch, LastSequence: s.LastSequence,
				LastUsed: group.ChangedAt().Add(time.Duration(s.UsedMs-g.ClockMs) * time.Millisecond), FirstOffset: s.FirstOffset})
		}
	})
	if !known {
		return nil, proxy.Errorf(kerr.NotLeaderForPartition, "this node does not have the partition")
	}
	return all, nil
}

// OpenTransactions returns the transactions that are open or prepared, the oldest first. Any node may call it.
func (c *Transactions) OpenTransactions(ctx context.Context) (open []proxy.TransactionState, err error) {
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("read the open transactions: %w", err)
	}
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for t := range ts.Uncompleted() {
			open = append(open, stateOf(t, true))
		}
	})
	return open, nil
}

// AbortIn aborts the open transactions that have a partition of a topic, and counts them. As after a timeout, their producers may
// abort and continue. It does not wait for the markers. Only the coordinator's node may call it.
func (c *Transactions) AbortIn(ctx context.Context, topic uint64) (count int, err error) {
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return 0, fmt.Errorf("read the open transactions: %w", err)
	}
	ofTopic := func(tp fsm.TP) bool { return tp.Topic == topic }
	open := make(map[string]uint64)
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for t := range ts.Uncompleted() {
			if t.State == txnids.TransactionOpen && slices.ContainsFunc(t.Partitions, ofTopic) {
				open[t.Name] = t.Current.Number
			}
		}
	})

	for id, number := range open {
		aborted, err := c.submit(ctx, fsm.KindAbortTransaction, txnids.AbortTransaction{Number: number, TimedOut: true})
		if err != nil {
			return 0, fmt.Errorf("abort a transaction: %w", err)
		}
		if aborted {
			count++
		}
		c.followID(id)
	}
	return count, nil
}

// AbortAll aborts the open transactions and fences their producers. It returns when these, and those that were
// prepared, have their markers on the brokers of their partitions' leaders. Any node may call it.
func (c *Transactions) AbortAll(ctx context.Context) error {
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return fmt.Errorf("read the open transactions: %w", err)
	}
	var numbers []uint64
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		for t := range ts.Uncompleted() {
			numbers = append(numbers, t.Current.Number)
		}
	})
	for _, number := range numbers {
		if _, err := c.submit(ctx, fsm.KindAbortTransaction, txnids.AbortTransaction{Number: number}); err != nil {
			return fmt.Errorf("abort a transaction: %w", err)
		}
	}
	if len(numbers) == 0 {
		return nil
	}

	for range watch.Changes(ctx, c.node.Catalog().Log().Applied().Changed) {
		var completedBelow uint64
		c.read(func(g *fsm.Group, _ *txnids.Transactions) { completedBelow = g.CompletedBelow() })
		if completedBelow > numbers[len(numbers)-1] {
			return nil
		}
	}
	return fmt.Errorf("the aborted transactions are missing markers; lockstep status names the partitions: %w", context.Cause(ctx))
}
