package fsm

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// MaxOpenTransactions limits the transactions with records and no marker in one partition. Their producers are never evicted, so
// they must leave room for other producers.
const MaxOpenTransactions = MaxProducers / 2

// partitionTransactions is what a partition knows of transactions. The zero value has had none.
type partitionTransactions struct {
	completedBelow uint64 // lower transaction numbers are completed in the catalog
	written        bool   // the log has ever had a transactional batch or marker
	// byProducer has the newest transaction of each broker producer. Its next transaction begins only once a broker has the
	// marker, which can then no longer be truncated.
	byProducer map[int64]*partitionTransaction
	open       []*partitionTransaction // with records and without a marker, by their first offset
}

// partitionTransaction is one transaction's part in a partition.
type partitionTransaction struct {
	partlog.Transaction
	outcome    partlog.Outcome // kept even if the marker is truncated
	client     int64           // the producer id of its batches
	first, end int64           // its records lie in [first, end)
	records    int32           // record count, modulo 2^31
	marker     int64           // offset of its marker, -1 if there is none
	spoiled    bool            // after a truncation its record count is unknown, so no batch may follow
}

func (t *partitionTransaction) isOpen() bool { return t.first < t.end && t.marker < 0 }

func (ts *partitionTransactions) clone() partitionTransactions {
	c := partitionTransactions{completedBelow: ts.completedBelow, written: ts.written}
	for _, t := range ts.byProducer {
		c.put(new(*t))
	}
	c.findOpen()
	return c
}

func (ts *partitionTransactions) put(t *partitionTransaction) {
	if ts.byProducer == nil {
		ts.byProducer = make(map[int64]*partitionTransaction)
	}
	ts.byProducer[t.Producer] = t
}

func (ts *partitionTransactions) findOpen() {
	ts.open = nil
	for _, t := range ts.byProducer {
		if t.isOpen() {
			ts.open = append(ts.open, t)
		}
	}
	slices.SortFunc(ts.open, func(a, b *partitionTransaction) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.Producer, b.Producer))
	})
}

// hasEnded reports whether the partition has applied a transaction's outcome.
func (ts *partitionTransactions) hasEnded(of partlog.Transaction) bool {
	if of.Number < ts.completedBelow {
		return true
	}

	t := ts.byProducer[of.Producer]
	if t == nil {
		return false
	}
	return t.Number > of.Number || t.Number == of.Number && t.outcome != partlog.Undecided
}

// refuses says why a transaction's next batch is rejected; code 0 if it is accepted.
func (ts *partitionTransactions) refuses(of partlog.Transaction) (code int16, why string) {
	t := ts.byProducer[of.Producer]
	known := t != nil && t.Number == of.Number
	switch {
	case ts.hasEnded(of):
		return kerr.InvalidTxnState.Code, "the transaction has ended"
	case known && t.Turn != of.Turn, t != nil && !known && t.Turn >= of.Turn:
		return kerr.InvalidTxnState.Code, "the transaction does not follow its producer's last one"
	case known && t.spoiled:
		return kerr.InvalidTxnState.Code, "a truncation removed batches of the transaction; abort it"
	case (!known || !t.isOpen()) && len(ts.open) >= MaxOpenTransactions:
		return kerr.NotEnoughReplicas.Code, "the partition has too many open transactions; the batch is taken when one of them ends"
	}
	return 0, ""
}

// entry returns a transaction's state here, which replaces that of its broker producer's previous transaction.
func (ts *partitionTransactions) entry(of partlog.Transaction) *partitionTransaction {
	t := ts.byProducer[of.Producer]
	if t == nil || t.Number != of.Number {
		t = &partitionTransaction{Transaction: of, marker: -1}
		ts.put(t)
	}
	return t
}

// appendInTransaction appends a batch that has passed the checks.
func (p *Partition) appendInTransaction(of partlog.Transaction, b kafkawire.Batch, log gains) {
	ts := &p.transactions
	t := ts.entry(of)
	it := p.End().PlaceIn(of.Writer, t.records, b)
	if !t.isOpen() {
		t.client = b.ProducerID()
		t.first = it.Base
		ts.open = append(ts.open, t)
	}
	t.end = it.End()
	t.records = addSequence(t.records, it.Count)
	ts.written = true
	log.append(p, it)
}

// end records a transaction's outcome, unless it has one. It returns nil if the partition has already forgotten the transaction.
func (p *Partition) end(of partlog.Transaction, outcome partlog.Outcome, log gains) *partitionTransaction {
	ts := &p.transactions
	last := ts.byProducer[of.Producer]
	if of.Number < ts.completedBelow || last != nil && last.Number > of.Number {
		return nil
	}
	if last != nil && last.Number < of.Number {
		p.writeMarker(last, partlog.Abort, log) // the marker is missing only after a quorum recovery
	}
	t := ts.entry(of)
	p.writeMarker(t, outcome, log)
	return t
}

// writeMarker appends the marker of an open transaction. An outcome that is already recorded wins over the argument.
func (p *Partition) writeMarker(t *partitionTransaction, outcome partlog.Outcome, log gains) {
	t.outcome = cmp.Or(t.outcome, outcome)
	if !t.isOpen() {
		return
	}
	ts := &p.transactions
	t.marker = p.NextOffset
	ts.open = slices.DeleteFunc(ts.open, func(o *partitionTransaction) bool { return o == t })
	if len(ts.open) == 0 {
		ts.open = nil
	}
	log.append(p, p.End().NewMarker(t.Writer, t.outcome))
}

// endBelow forgets the transactions numbered below completedBelow, and aborts any that a quorum recovery left open.
func (p *Partition) endBelow(completedBelow uint64, log gains) {
	ts := &p.transactions
	if completedBelow <= ts.completedBelow || completedBelow > math.MaxInt64 {
		return
	}
	ts.completedBelow = completedBelow
	// A transaction that is aborted only now is kept until the next call, because its marker may still be truncated.
	maps.DeleteFunc(ts.byProducer, func(_ int64, t *partitionTransaction) bool { return t.Number < completedBelow && !t.isOpen() })
	for _, t := range slices.Clone(ts.open) {
		if t.Number < completedBelow {
			p.writeMarker(t, partlog.Abort, log)
		}
	}
}

// truncateTransactions forgets records and markers from offset on. It reads producer state, so call it before truncateProducers.
func (p *Partition) truncateTransactions(offset int64) {
	ts := &p.transactions
	for _, t := range ts.byProducer {
		if t.marker >= offset {
			t.marker = -1
		}
		switch {
		case t.end <= offset:
		case t.first >= offset:
			t.client = 0
			t.first = 0
			t.end = 0
			t.records = 0
			t.spoiled = false
		default:
			removed, known := p.recordsFrom(t.client, offset)
			t.end = offset
			t.records = addSequence(t.records, -removed)
			t.spoiled = t.spoiled || !known
		}
	}
	ts.findOpen()
}

// recordsFrom counts a producer's records from offset on, if all its batches there are remembered.
func (p *Partition) recordsFrom(client, offset int64) (records int32, known bool) {
	pr := p.producers.get(client)
	if pr == nil {
		return 0, false
	}
	for i := range pr.kept {
		if pr.offsets[i] >= offset {
			records = addSequence(records, pr.counts[i])
		}
	}
	return records, pr.maxDropped < offset
}

// inTransaction reports whether a client's producer has an open transaction here. Such a producer must not be evicted, or a retry
// of its batch would be appended twice.
func (p *Partition) inTransaction(client int64) bool {
	return slices.ContainsFunc(p.transactions.open, func(t *partitionTransaction) bool { return t.client == client })
}

// StableOffset returns the first offset of the oldest open transaction, or else the log end offset.
// It may lie below the log start offset.
func (p *Partition) StableOffset() int64 {
	if open := p.transactions.open; len(open) > 0 {
		return open[0].first
	}
	return p.NextOffset
}

// HadTransactions reports whether the log ever had a transactional batch. If so, the sequence of the applier can no longer be
// computed from offsets.
func (p *Partition) HadTransactions() bool { return p.transactions.written }

// NoTransactionsFrom reports whether all transactions are sure to have ended below a position of the log. Their batches
// and markers take offsets but none of the applier's sequences, so there is none if both have advanced alike.
func (p *Partition) NoTransactionsFrom(at partlog.Position) bool {
	offsets := p.NextOffset - at.Offset
	sameEpoch := !at.Flat && at.Next.Known && at.Next.Epoch == p.Epoch
	if !sameEpoch || offsets < 0 || offsets > math.MaxInt32 {
		return false
	}
	return len(p.transactions.open) == 0 && addSequence(at.Next.Sequence, int32(offsets)) == p.Sequence
}

// HasEnded reports whether the partition has applied a transaction's outcome.
func (p *Partition) HasEnded(t partlog.Transaction) bool { return p.transactions.hasEnded(t) }

// OpenTransaction is a transaction with records in a partition, and no marker yet.
type OpenTransaction struct {
	partlog.Transaction
	Client int64 // the producer id that its client has
	First  int64 // the offset of its first record
}

// OpenTransactions returns the open transactions, sorted by first offset.
func (p *Partition) OpenTransactions() []OpenTransaction {
	var open []OpenTransaction
	for _, t := range p.transactions.open {
		open = append(open, OpenTransaction{t.Transaction, t.client, t.first})
	}
	return open
}

// MarkersEndBelow returns the offset behind the newest marker of the remembered transactions with lower numbers, or 0.
func (p *Partition) MarkersEndBelow(number uint64) (end int64) {
	for _, t := range p.transactions.byProducer {
		if t.Number < number {
			end = max(end, t.marker+1)
		}
	}
	return end
}
