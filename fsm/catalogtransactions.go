package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/txnids"
)

// The catalog's transaction state is in package txnids. This file connects it to the Raft group.

func (g *Group) transactionsEnv() txnids.Env {
	c := g.Catalog
	return txnids.Env{Env: c.consumersEnv(g.ClockMs), Consumers: c.Consumers, Topics: c, Index: g.Index, Recovery: g.Recovery,
		Seed: uint64(c.TopicSeed), KeepsTimeouts: c.FeatureLevel >= MajorityLevel,
		SecondProtocol: c.FeatureLevel >= SecondProtocolLevel, MayRaise: c.RaisesEpochs()}
}

// RaisesEpochs reports whether EndTxn may bump a producer's epoch. Before SecondProtocolLevel, that is only for the producers that
// were taken over from a broker.
func (c *Catalog) RaisesEpochs() bool {
	return c.FeatureLevel >= SecondProtocolLevel || c.Adoption.Transactional
}

func (g *Group) applyTransaction(a txnids.Command) Result {
	c := g.Catalog
	if c.FeatureLevel < TransactionLevel {
		return rejected(kerr.CoordinatorNotAvailable.Code, "transactions need feature level %d", TransactionLevel)
	}
	if ids, ok := a.(*txnids.AdoptTransactionalIDs); ok {
		if c.FeatureLevel < WitnessLevel {
			return belowWitnessLevel()
		}
		c.noteTransactionalIDs(g.Index, ids)
	}
	if c.entry.term == 0 { // Group.Apply tracks only partitions; drop what a leader's snapshot may have brought
		if ids, _ := c.Transactions.Count(); ids > 0 {
			c.Transactions = txnids.New()
			c.Consumers.ForgetStaged()
		}
		return Result{}
	}
	r := c.Transactions.Apply(g.transactionsEnv(), a)
	if _, switches := a.(*txnids.SwitchTransactions); switches && r.Changed {
		c.Version = g.Index // cached views of the catalog show the switch
	}
	return Result{Transaction: &TransactionResult{Result: r}}
}

// noteTransactionalIDs is the part of the command that every state machine applies, even one that tracks only partitions.
func (c *Catalog) noteTransactionalIDs(index uint64, a *txnids.AdoptTransactionalIDs) {
	for _, id := range a.IDs {
		c.skipProducerID(id.Producer)
	}
	c.Adoption.Transactional = true
	c.Version = index
}

// CompletedBelow returns the lowest number of a transaction that is not completed. The group must have the catalog.
func (g *Group) CompletedBelow() uint64 { return g.Catalog.Transactions.CompletedBelow(g.Recovery) }

// HasOpened says whether a partition's group has opened it, and its topic is not being deleted.
func (c *Catalog) HasOpened(tp TP) bool {
	return c.HasPartition(tp) && tp.Partition < c.Topics[tp.Topic].Opened
}

// ReplacesIn reports whether tp may replace a deleted topic's partition in t's open transaction. Clients add partitions by name
// and do not notice that a topic was recreated. The deleted topic's name is no longer known, so any newer recreated topic is
// accepted: the producer could have added it anyway.
func (c *Catalog) ReplacesIn(t *txnids.TransactionalID, tp TP) bool {
	if t == nil || t.State != txnids.TransactionOpen {
		return false
	}
	if c.FeatureLevel < MajorityLevel || !c.HasPartition(tp) || !c.Topics[tp.Topic].Recreated {
		return false
	}
	return slices.ContainsFunc(t.Partitions, func(old TP) bool {
		return old.Partition == tp.Partition && old.Topic < tp.Topic && !c.HasPartition(old)
	})
}
