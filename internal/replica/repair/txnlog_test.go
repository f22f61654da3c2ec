package repair

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// logTransactions is what Kafka keeps beside a log: its producers but the applier, and the index of
// aborted transactions. Both outlive the batches.
type logTransactions struct {
	producers map[int64]logProducer
	aborted   []abortedRange
}

type logProducer struct {
	epoch int16
	next  int32
	open  int64 // the first offset of its transaction, -1 if it has none
}

type abortedRange struct{ producer, first, marker int64 }

func (x *logTransactions) any() bool { return len(x.producers) > 0 }

// take checks a batch that has its offset, as Kafka does. A new epoch does not end a transaction.
func (x *logTransactions) take(b kafkawire.Batch) error {
	if x.producers == nil {
		x.producers = make(map[int64]logProducer)
	}
	pr, known := x.producers[b.ProducerID()]
	if !known {
		pr.open = -1
	}
	switch {
	case known && b.ProducerEpoch() < pr.epoch:
		return fmt.Errorf("epoch %d at offset %d, behind epoch %d", b.ProducerEpoch(), b.BaseOffset(), pr.epoch)
	case b.IsControl():
		if commit, _ := b.Marker(); !commit && pr.open >= 0 {
			x.aborted = append(x.aborted, abortedRange{b.ProducerID(), pr.open, b.BaseOffset()})
		}
		pr.open = -1
	case known && (b.ProducerEpoch() == pr.epoch && b.BaseSequence() != pr.next || b.ProducerEpoch() > pr.epoch && b.BaseSequence() != 0):
		return fmt.Errorf("sequence %d of producer %d at offset %d, behind %d", b.BaseSequence(), b.ProducerID(), b.BaseOffset(), pr.next)
	case b.IsTransactional() && pr.open < 0:
		pr.open = b.BaseOffset()
	}
	pr.epoch, pr.next = b.ProducerEpoch(), b.BaseSequence()+b.LastOffsetDelta()+1
	x.producers[b.ProducerID()] = pr
	return nil
}

// sent is an item as a lane sends it.
func sent(it partlog.Item) []byte {
	if it.Kind == partlog.Marker {
		return it.Batch
	}
	head, body := it.Wire(copyTP.Topic)
	return slices.Concat(head[:], body)
}

// appendMarker writes a marker anew. No two are alike: each has another attempt and time.
func (p *partLog) appendMarker(b kafkawire.Batch) error {
	it := partlog.Of(b)
	if it.Outcome == partlog.Undecided {
		return errors.New("a marker without its outcome")
	}
	epoch, _ := it.Writer().MarkerEpochs(p.reads % partlog.MarkerAttempts)
	b = kafkawire.AppendMarker(nil, it.Producer, epoch, it.Outcome == partlog.Commit)
	binary.BigEndian.PutUint64(b, uint64(p.end))
	binary.BigEndian.PutUint64(b[35:], uint64(1_700_000_000_000+len(p.batches)+p.reads))
	if err := p.txns.take(sealed(b)); err != nil {
		return err
	}
	p.batches, p.end = append(p.batches, b), p.end+1
	return nil
}

func (p *partLog) StableOffset(context.Context, string, int32) (int64, error) { return p.stable(), nil }

func (p *partLog) stable() int64 {
	stable := p.end
	for _, pr := range p.txns.producers {
		if pr.open >= 0 {
			stable = min(stable, max(pr.open, p.start))
		}
	}
	return stable
}

func (p *partLog) isAborted(b kafkawire.Batch) bool {
	return b.IsTransactional() && slices.ContainsFunc(p.txns.aborted, func(a abortedRange) bool {
		return a.producer == b.ProducerID() && a.first <= b.BaseOffset() && b.BaseOffset() < a.marker
	})
}

func (p *partLog) RangeWithTxnStatus(ctx context.Context, _ string, _ int32, from, to int64, maxBytes int32) (raw []byte, start int64, f broker.TxnStatuses, err error) {
	if f.Stable = p.stable(); from < f.Stable {
		raw, start, _ = p.Range(ctx, "", 0, from, min(to, f.Stable), maxBytes) // the read below fails alike
	}
	if f.Decided = len(raw) > 0; !f.Decided {
		raw, start, err = p.Range(ctx, "", 0, from, to, maxBytes)
		return raw, start, f, err
	}
	for _, b := range p.batches {
		if partlog.LastOffset(b) >= from && p.isAborted(b) {
			f.Aborted = append(f.Aborted, b.BaseOffset())
		}
	}
	return raw, start, f, nil
}

// servedLog is a peer's partition that has had transactions.
type servedLog struct {
	*memPartition
	end int64
}

func (s servedLog) ServedEnd() (int64, bool) { return s.end, true }
func (s servedLog) HadTransactions() bool    { return true }

// serveWithTxnStatus responds as a node does, a few batches at a time.
func (p *partLog) serveWithTxnStatus(req copyRequest, end int64) []byte {
	req.max = min(req.max, 400)
	c := &Fetcher{cfg: CopyConfig{Broker: p}}
	a, err := c.response(context.Background(), req, servedLog{&memPartition{adopted: p.adopted}, end})
	if err != nil {
		return nil
	}
	return a.encode()
}

// committed lists what a consumer with read_committed gets below an offset.
func (p *partLog) committed(t *testing.T, below int64) map[int64]string {
	t.Helper()
	kept := &partLog{batches: slices.DeleteFunc(slices.Clone(p.batches), func(b kafkawire.Batch) bool { return b.IsControl() || p.isAborted(b) })}
	all := kept.records(t)
	maps.DeleteFunc(all, func(offset int64, _ string) bool { return offset < p.start || offset >= min(below, p.stable()) })
	return all
}

// sameCommitted checks that the local broker shows consumers what a peer does, and has the committed
// stable offset.
func (w *copyWorld) sameCommitted(p *partLog) {
	w.t.Helper()
	want := w.want()
	if w.local.end != want.NextOffset || !StableFits(w.local.stable(), want.StableOffset(), max(w.local.start, w.p.flatEnd)) {
		w.t.Fatalf("the log ends at %d with the stable offset %d; committed are %d and %d", w.local.end, w.local.stable(), want.NextOffset, want.StableOffset())
	}
	mine, theirs := w.local.committed(w.t, p.stable()), p.committed(w.t, w.local.stable())
	maps.DeleteFunc(mine, func(offset int64, _ string) bool { return offset < p.start })
	if !maps.Equal(mine, theirs) {
		w.t.Fatalf("consumers get the offsets\n%v, and from the peer\n%v", slices.Sorted(maps.Keys(mine)), slices.Sorted(maps.Keys(theirs)))
	}
}

// cleanTransactions does what Kafka's cleaner does below an offset, but never above the stable one. It
// removes aborted records, those for which drop says so, and the markers whose records are gone. Some
// batches stay without records.
func (p *partLog) cleanTransactions(w *copyWorld, below int64, drop func(offset int64) bool) {
	below = min(below, p.stable())
	var out []kafkawire.Batch
	hasRecords := make(map[int64]bool)
	for _, b := range p.batches {
		one := &partLog{batches: []kafkawire.Batch{b}}
		aborted, needed := p.isAborted(b), b.IsControl() && hasRecords[b.ProducerID()]
		if partlog.LastOffset(b) < below && !needed {
			one.compact(w.t, w.rng, func(offset int64) bool { return !aborted && !b.IsControl() && !drop(offset) })
		}
		for _, left := range one.batches {
			left = slices.Clone(left)
			left[22] |= b[22] & 0x30 // the cleaner keeps these attributes
			out = append(out, sealed(left))
			hasRecords[b.ProducerID()] = !b.IsControl() && (hasRecords[b.ProducerID()] || left.Count() > 0)
		}
	}
	p.batches = out
}

func (p *memPartition) Unhashed() int64 { return p.adopted }
func (p *memPartition) FlatEnd() int64  { return p.flatEnd }
func (p *memPartition) HadTransactions() bool {
	return p.adopted > 0 || p.w.want().HadTransactions()
}
func (p *memPartition) Stability() Stability {
	return Stability{p.w.want().StableOffset(), p.w.want().NextOffset}
}
