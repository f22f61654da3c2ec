package readopt

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// endTransactions gives every transaction that is open in the broker's logs its marker, because the new partitions know none of
// them. The catalog decides first, so that a transaction has the same outcome in all its topics.
func (j *job) endTransactions(ctx context.Context) error {
	aborted, err := j.AbortIn(ctx, j.old.ID)
	if err != nil {
		return err
	}
	j.result.Aborted = aborted
	if err := j.Requests.CatalogCurrent(ctx); err != nil {
		return err
	}

	content, err := j.scan.Read(ctx)
	if err != nil || content.Open == "" {
		return err
	}
	partitions := int32(len(content.Partitions))
	open, err := j.Broker.OpenProducers(ctx, j.old.Name, partitions)
	if err != nil {
		return err
	}

	committed := j.committedWriters()
	for _, p := range open {
		if committed[writerOf(p)] {
			err = errors.Join(err, j.Broker.CommitHanging(ctx, j.old.Name, p))
		}
	}
	if err != nil {
		return err
	}
	return j.Broker.AbortOpen(ctx, j.old.Name, partitions)
}

// committedWriters returns the committed transactions that the catalog remembers. It has all whose markers are outstanding.
func (j *job) committedWriters() map[partlog.Writer]bool {
	all := make(map[partlog.Writer]bool)
	j.Node.Catalog().Read(func(g *fsm.Group) {
		for t := range g.Catalog.Transactions.All() {
			if t.Outcome == partlog.Commit && t.Current.Valid() {
				all[t.Current.Writer] = true
			}
		}
	})
	return all
}

// writerOf returns the zero value for a transaction that a client began directly on the broker.
func writerOf(p broker.Producer) partlog.Writer {
	return partlog.Header{Producer: p.ID, Epoch: p.Epoch}.Writer()
}
