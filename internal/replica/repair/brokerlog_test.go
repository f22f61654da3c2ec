package repair

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// partLog is one partition on one broker, which takes batches as Kafka does.
type partLog struct {
	mu      sync.Mutex
	batches []kafkawire.Batch
	start   int64
	end     int64
	pid     int64 // 0: no producer yet
	epoch   int16
	seq     int32 // of the next batch
	deletes []int64
	policy  bool // DeleteRecords is refused
	reads   int
	txns    logTransactions
	adopted int64 // where the adopted part ends
}

// append checks what Kafka checks (ProducerAppendInfo, LogValidator).
func (p *partLog) append(raw []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	b, rest, err := kafkawire.ParseBatch(slices.Clone(raw))
	switch {
	case err != nil || len(rest) > 0:
		return errors.Join(errors.New("not one batch"), err)
	case b.IsControl():
		return p.appendMarker(b)
	case b.BaseOffset() != 0 || !b.ChecksumOK() || b.Count() < 1 || b.LastOffsetDelta() != b.Count()-1 || b.Attributes()&0x68 != 0:
		return errors.New("a batch that no broker takes from a producer")
	case p.pid != 0 && b.ProducerID() == p.pid && (b.ProducerEpoch() < p.epoch ||
		b.ProducerEpoch() == p.epoch && b.BaseSequence() != p.seq || b.ProducerEpoch() > p.epoch && b.BaseSequence() != 0):
		return fmt.Errorf("epoch %d sequence %d at offset %d behind epoch %d sequence %d", b.ProducerEpoch(), b.BaseSequence(), p.end, p.epoch, p.seq)
	}
	n := int32(0)
	if err := kafkawire.VisitRecords(b, 1<<30, func(r kafkawire.Record) bool { n++; return r.OffsetDelta == n-1 }); err != nil || n != b.Count() {
		return errors.Join(fmt.Errorf("%d of %d records in their place", n, b.Count()), err)
	}
	binary.BigEndian.PutUint64(b, uint64(p.end))
	if !partlog.NeedsFlatCopy(b) {
		p.pid, p.epoch, p.seq = b.ProducerID(), b.ProducerEpoch(), (b.BaseSequence()+n)&math.MaxInt32
	} else if err := p.txns.take(b); err != nil {
		return err
	}
	p.batches = append(p.batches, b)
	p.end += int64(n)
	return nil
}

func (p *partLog) Range(_ context.Context, _ string, _ int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reads++
	if from < p.start || from > p.end {
		return nil, p.start, broker.ErrNoBatch
	}
	var out []byte
	for _, b := range p.batches {
		if partlog.LastOffset(b) < from || b.BaseOffset() >= to {
			continue
		}
		if len(out) > 0 && len(out)+len(b) > int(maxBytes) {
			break
		}
		out = append(out, b...)
	}
	return out, p.start, nil
}

func (p *partLog) LogEnd(context.Context, string, int32) (start, end int64, err error) {
	return p.start, p.end, nil
}

func (p *partLog) LastBatch(context.Context, string, int32, int64) ([]byte, error) {
	return p.last(), nil
}

func (p *partLog) DeleteRecords(_ context.Context, _ string, _ int32, offset int64) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deletes = append(p.deletes, offset)
	if p.policy {
		return 0, broker.ErrPolicy
	}
	p.start = max(p.start, offset)
	p.batches = slices.DeleteFunc(p.batches, func(b kafkawire.Batch) bool { return partlog.LastOffset(b) < p.start })
	return p.start, nil
}

func (p *partLog) last() kafkawire.Batch {
	if len(p.batches) == 0 {
		return nil
	}
	return p.batches[len(p.batches)-1]
}

// copyOf returns a copy of the log, up to an offset.
func (p *partLog) copyOf(end int64) *partLog {
	c := &partLog{start: p.start}
	for _, b := range p.batches {
		if partlog.LastOffset(b) < end {
			c.batches = append(c.batches, b)
			if c.end = partlog.LastOffset(b) + 1; !partlog.NeedsFlatCopy(b) {
				c.pid, c.epoch, c.seq = b.ProducerID(), b.ProducerEpoch(), partlog.Of(b).After().Next.Sequence
			} else {
				_ = c.txns.take(b) // the log has taken it before
			}
		}
	}
	return c
}

// become replaces the log with another one, up to an offset.
func (p *partLog) become(o *partLog, end int64) {
	c := o.copyOf(end)
	p.batches, p.start, p.end, p.pid, p.epoch, p.seq = c.batches, c.start, c.end, c.pid, c.epoch, c.seq
	p.txns = c.txns
}

func (p *partLog) empty() { p.become(&partLog{}, 0) }

// compact removes records like Kafka's cleaner: the rest of a batch keeps its offsets and
// identity, and some batches stay without records.
func (p *partLog) compact(t *testing.T, rng *rand.Rand, keep func(offset int64) bool) {
	t.Helper()
	var out []kafkawire.Batch
	for _, b := range p.batches {
		var left []kafkawire.Record
		var deltas []int32
		if err := kafkawire.VisitRecords(b, 1<<30, func(r kafkawire.Record) bool {
			if keep(b.BaseOffset() + int64(r.OffsetDelta)) {
				left, deltas = append(left, r), append(deltas, r.OffsetDelta)
			}
			return true
		}); err != nil {
			t.Fatal(err)
		}
		if len(left) == int(b.Count()) {
			out = append(out, b)
			continue
		}
		if len(left) == 0 {
			if rng.IntN(2) == 0 {
				out = append(out, rewritten(b, nil, 0))
			}
			continue
		}
		base := left[0].TimestampMs
		attributes := int16(0)
		if rng.IntN(2) == 0 {
			base, attributes = 1_900_000_000_000, 0x40 // as brokers mark compacted batches
		}
		var body []byte
		for i, r := range left {
			record := binary.AppendVarint([]byte{0}, r.TimestampMs-base)
			record = binary.AppendVarint(record, int64(deltas[i]))
			record = append(record, r.Payload...)
			body = append(binary.AppendVarint(body, int64(len(record))), record...)
		}
		made := rewritten(b, body, int32(len(left)))
		binary.BigEndian.PutUint64(made[27:], uint64(base))
		binary.BigEndian.PutUint16(made[21:], uint16(attributes))
		out = append(out, sealed(made))
	}
	p.batches = out
}

// rewritten is b with other records, not compressed.
func rewritten(b kafkawire.Batch, body []byte, count int32) kafkawire.Batch {
	made := append(slices.Clone([]byte(b[:kafkawire.BatchHeaderLen])), body...)
	binary.BigEndian.PutUint32(made[8:], uint32(len(made)-12))
	binary.BigEndian.PutUint16(made[21:], 0)
	binary.BigEndian.PutUint32(made[57:], uint32(count))
	return sealed(made)
}

// records lists what consumers see of a log: offset, timestamp and payload.
func (p *partLog) records(t *testing.T) map[int64]string {
	t.Helper()
	all := make(map[int64]string)
	next := int64(0)
	for _, b := range p.batches {
		if b.BaseOffset() < next {
			t.Fatalf("the batch at %d comes below %d", b.BaseOffset(), next)
		}
		next = partlog.LastOffset(b) + 1
		if b.IsFiller() {
			continue
		}
		if err := kafkawire.VisitRecords(b, 1<<30, func(r kafkawire.Record) bool {
			all[b.BaseOffset()+int64(r.OffsetDelta)] = fmt.Sprintf("%d %x", r.TimestampMs, r.Payload)
			return true
		}); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// serve responds to a request like a node that holds the log up to limit; 0: no limit.
func (p *partLog) serve(req copyRequest, limit int64) []byte {
	end := p.end
	if limit > 0 {
		end = min(end, limit)
	}
	if p.txns.any() {
		return p.serveWithTxnStatus(req, end)
	}
	if req.from >= end {
		return copyResponse{status: copyOK, start: p.start, end: max(end, p.start)}.encode()
	}
	raw, start, err := p.Range(context.Background(), "", 0, req.from, end, req.max)
	if errors.Is(err, broker.ErrNoBatch) {
		return copyResponse{status: copyBelowStart, start: start, end: end}.encode()
	}
	return copyResponse{status: copyOK, start: start, end: end, batches: raw}.encode()
}

// sealed corrects a batch's checksum in place.
func sealed(b []byte) kafkawire.Batch {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
