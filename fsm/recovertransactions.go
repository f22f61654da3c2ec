package fsm

import (
	"maps"
	"slices"

	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
)

// A commit is recorded in the catalog and in each of the transaction's partitions. If any log of the survivor has it, the recovery
// commits the transaction wherever it is still open. The coordinator aborts all others after the start.

// commitTransactions plans the commits that only some of the logs have.
func (p *RecoveryPlan) commitTransactions(s survivor) {
	committed := s.committedTransactions()
	for t := range s.catalog.Transactions.Uncompleted() {
		if t.State == txnids.TransactionOpen && committed[t.Current.Number] {
			p.Catalog.Committed = append(p.Catalog.Committed, t.Current.Number)
		}
	}
	for _, g := range s.groups {
		p.commits[g.State.ID] = g.State.EndsOfOpenTransactions(partlog.Commit, func(number uint64) bool { return committed[number] })
	}
}

// committedTransactions returns the numbers of the transactions whose commit the catalog or a partition still remembers.
func (s survivor) committedTransactions() map[uint64]bool {
	committed := make(map[uint64]bool)
	for t := range s.catalog.Transactions.All() {
		if t.Outcome == partlog.Commit {
			committed[t.Current.Number] = true
		}
	}
	for _, g := range s.groups {
		for _, p := range g.State.Partitions {
			for _, t := range p.transactions.byProducer {
				if t.outcome == partlog.Commit {
					committed[t.Number] = true
				}
			}
		}
	}
	return committed
}

// EndsOfOpenTransactions returns the commands that give an outcome to the selected transactions, in all partitions of the group
// where they are open. The commands make no partition forget a transaction.
func (g *Group) EndsOfOpenTransactions(outcome partlog.Outcome, selected func(number uint64) bool) (ends []EndTransaction) {
	places := make(map[partlog.Transaction]int) // in ends
	for _, tp := range slices.SortedFunc(maps.Keys(g.Partitions), TP.Compare) {
		for _, t := range g.Partitions[tp].transactions.open {
			if !selected(t.Number) {
				continue
			}
			i, found := places[t.Transaction]
			if !found {
				i = len(ends)
				places[t.Transaction] = i
				ends = append(ends, EndTransaction{Transaction: t.Transaction, Outcome: outcome})
			}
			ends[i].Partitions = append(ends[i].Partitions, tp)
		}
	}
	return ends
}
