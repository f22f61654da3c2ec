package fsm

import (
	"maps"
	"slices"

	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
)

// A commit is recorded in the catalog and in each of the transaction's partitions. If any log of the survivor has it, the recovery
// commits the transaction wherever it is still open. The coordinator aborts all others after the start.
//
// A state remembers only each producer's newest transaction, so the commits are collected from the entries and from every snapshot.

// NoteState adds the commits that an earlier state of the group remembers, and its log end offsets.
func (g *LoggedGroup) NoteState(state *Group) {
	g.noteEnds(state)
	g.noteCommits(state)
}

func (g *LoggedGroup) noteCommits(state *Group) {
	if state.Catalog != nil {
		for t := range state.Catalog.Transactions.All() {
			g.noteOutcome(t.Current.Number, t.Outcome)
		}
	}
	for _, p := range state.Partitions {
		for _, t := range p.transactions.byProducer {
			g.noteOutcome(t.Number, t.outcome)
		}
	}
}

// NoteCompletions adds the commits that an entry of the catalog completes, after which the catalog may forget them. The entry does
// not name their outcome, so this needs the state just before it.
func (g *LoggedGroup) NoteCompletions(before *Catalog, data []byte) error {
	return eachCommandOf(data, []Kind{KindCompleteTransaction}, func(args any) {
		if a, ok := args.(*txnids.CompleteTransaction); ok {
			g.noteOutcome(a.Number, before.Transactions.OutcomeOf(a.Number))
		}
	})
}

func (g *LoggedGroup) noteOutcome(number uint64, outcome partlog.Outcome) {
	if outcome == partlog.Commit {
		g.committed = append(g.committed, number)
	}
}

// commitTransactions plans the commits that only some of the logs have.
func (p *RecoveryPlan) commitTransactions(s survivor) {
	var all LoggedGroup
	for _, g := range s.groups {
		all.committed = append(all.committed, g.committed...)
		all.noteCommits(g.State)
	}
	slices.Sort(all.committed)
	committed := func(number uint64) bool {
		_, found := slices.BinarySearch(all.committed, number)
		return found
	}

	for t := range s.catalog.Transactions.Uncompleted() {
		if t.State == txnids.TransactionOpen && committed(t.Current.Number) {
			p.Catalog.Committed = append(p.Catalog.Committed, t.Current.Number)
		}
	}
	for _, g := range s.groups {
		p.commits[g.State.ID] = g.State.EndsOfOpenTransactions(partlog.Commit, committed)
	}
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

// EndsOfTruncatedMarkers returns the commands that write again the markers which a truncation has removed.
func (g *Group) EndsOfTruncatedMarkers() (ends []EndTransaction) {
	for tp, p := range g.Partitions {
		for _, t := range p.transactions.open {
			if t.outcome != partlog.Undecided && t.Number >= p.transactions.completedBelow {
				ends = append(ends, EndTransaction{Transaction: t.Transaction, Outcome: t.outcome, Partitions: []TP{tp}})
			}
		}
	}
	return ends
}
