package fsm

import (
	"maps"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// The encoding of a partition's transactions, from version 11 on:
//
//	the lowest number that is not completed, 1 if the log has had a transaction's item
//	broker producer and outcome of the last batch
//	count of transactions, sorted by broker producer; each:
//	  number, broker producer, turn, outcome, client's producer id, first offset, offsets up to its
//	  end, records, marker's offset plus 1, 1 if it takes no more batches

const (
	transactionsStateVersion = placesStateVersion + TransactionLevel
	// transactionsFlag is the bit in a partition's encoded flags that says that its transactions follow.
	transactionsFlag   = 16
	minTransactionSize = 18
)

func (ts *partitionTransactions) any() bool {
	return ts.completedBelow > 0 || ts.written || len(ts.byProducer) > 0
}

// knowsTransactions reports whether any partition has transaction state, which builds below TransactionLevel cannot decode.
func (g *Group) knowsTransactions() bool {
	for _, p := range g.Partitions {
		if p.transactions.any() {
			return true
		}
	}
	return false
}

func (p *Partition) appendTransactions(b []byte) []byte {
	ts := &p.transactions
	if !ts.any() {
		return b
	}
	b = codec.AppendNumbers(b, int64(ts.completedBelow), int64(codec.Flag(ts.written)), p.LastBatch.Producer, int64(p.LastBatch.Outcome), int64(len(ts.byProducer)))
	for _, producer := range slices.Sorted(maps.Keys(ts.byProducer)) {
		t := ts.byProducer[producer]
		b = codec.AppendNumbers(t.AppendTo(b), int64(t.outcome), t.client, t.first, t.end-t.first, int64(t.records), t.marker+1, int64(codec.Flag(t.spoiled)))
	}
	return b
}

func (r *stateReader) transactions(p *Partition) {
	ts := &p.transactions
	end := uint64(p.NextOffset)
	ts.completedBelow = uint64(r.Int63("lowest unended transaction"))
	ts.written = r.Number("written transactions", 1) == 1
	p.LastBatch.Producer = r.Int63("producer of the last batch")
	p.LastBatch.Outcome = partlog.ReadOutcome(&r.Reader)
	last := int64(0)
	for range r.Each("transactions", minTransactionSize) {
		t := &partitionTransaction{Transaction: partlog.ReadTransaction(&r.Reader), outcome: partlog.ReadOutcome(&r.Reader), client: r.Int63("producer id")}
		t.first = int64(r.Number("first offset of a transaction", end))
		t.end = t.first + int64(r.Number("offsets of a transaction", end-uint64(t.first)))
		t.records = r.Int31("records of a transaction")
		t.marker = int64(r.Number("marker", end)) - 1
		t.spoiled = r.Number("spoiled", 1) == 1
		if t.Producer <= last {
			r.Fail("the transactions of %s are not sorted", p.TP)
		}
		last = t.Producer
		ts.put(t)
	}
	ts.findOpen()
	if !ts.any() || len(ts.open) > MaxProducers-1 {
		r.Fail("%s has no transactions behind their flag, or too many", p.TP)
	}
}
