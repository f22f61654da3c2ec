package repair

import (
	"context"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// readLocal reads the local broker's log from an offset on, and below end. With broker.ErrNoBatch the
// response still says where the log starts.
func readLocal(ctx context.Context, b CopyBroker, p KeySource, from, end int64, maxBytes int32) (a copyResponse, err error) {
	topic := p.Topic()
	partition := p.TP().Partition
	a.transactions = p.HadTransactions()
	switch {
	case from >= end:
		if a.start, _, err = b.LogEnd(ctx, topic, partition); err == nil && a.transactions {
			a.txnStatuses.Stable, err = b.StableOffset(ctx, topic, partition)
		}
	case a.transactions:
		a.batches, a.start, a.txnStatuses, err = b.RangeWithTxnStatus(ctx, topic, partition, from, end, maxBytes)
	default:
		a.batches, a.start, err = b.Range(ctx, topic, partition, from, end, maxBytes)
	}
	a.start = max(a.start, 0)
	a.end = max(end, a.start)
	a.batches = p.AsCommitted(a.batches)
	return a, err
}

// committed returns the response as a read_committed consumer sees it: the log ends at the last stable offset, and
// markers and aborted batches have no records.
func (r *copyResponse) committed() (batches []byte, start, end int64) {
	if !r.transactions {
		return r.batches, r.start, r.end
	}
	for raw := r.batches; len(raw) > 0 && r.txnStatuses.Decided; {
		b, rest, err := kafkawire.ParseBatch(raw)
		switch {
		case err != nil: // the reader will find it
			batches = append(batches, raw...)
			rest = nil
		case b.ChecksumOK() && (b.IsControl() || r.txnStatuses.Of(b) == broker.Aborted):
			batches = kafkawire.AppendEmptied(batches, b)
		default:
			batches = append(batches, b...)
		}
		raw = rest
	}
	return batches, r.start, max(min(r.end, r.txnStatuses.Stable), r.start)
}
