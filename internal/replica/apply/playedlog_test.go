package apply

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// playedLog is a partition with Kafka's rules for producers (ProducerAppendInfo), with the
// verification of transactions off.
type playedLog struct {
	batches    []kafkawire.Batch
	start, end int64
	producers  map[int64]*playedProducer
}

type playedProducer struct {
	epoch       int16
	coordinator int32
	recent      []kafkawire.Batch // of the epoch, at most five
	open        int64             // the first offset of its transaction, -1 if it has none
}

// A marker's record ends with the coordinator's epoch, and no headers.
const coordinatorEpochAt = kafkawire.MarkerLen - 5

func (l *playedLog) execute(a broker.Append) broker.Result {
	if a.Marker != nil {
		return broker.Result{BaseOffset: -1, Code: l.mark(a.Marker)}
	}
	b := kafkawire.Batch(slices.Concat(a.Head[:], a.Body))
	base, code := l.judge(b)
	if base == l.end {
		l.store(b)
	}
	return broker.Result{BaseOffset: base, Code: code}
}

// judge returns the offset of a batch or of the one that it repeats, or an error code.
func (l *playedLog) judge(b kafkawire.Batch) (base int64, code int16) {
	p := l.producers[b.ProducerID()]
	switch {
	case !b.ChecksumOK() || b.IsControl():
		return -1, kerr.CorruptMessage.Code
	case p == nil: // any first sequence will do
		return l.end, 0
	case b.ProducerEpoch() < p.epoch:
		return -1, kerr.InvalidProducerEpoch.Code
	case p.open >= 0 && !b.IsTransactional():
		return -1, kerr.InvalidTxnState.Code
	}
	next := int32(0)
	for _, old := range p.recent {
		if b.ProducerEpoch() != p.epoch {
			break
		}
		if old.BaseSequence() == b.BaseSequence() && old.LastOffsetDelta() == b.LastOffsetDelta() {
			return old.BaseOffset(), 0
		}
		next = old.BaseSequence() + old.LastOffsetDelta() + 1
	}
	if b.BaseSequence() != next {
		return -1, kerr.OutOfOrderSequenceNumber.Code
	}
	return l.end, 0
}

// mark writes a marker unless one of its epochs is too low. It recognises no repeat.
func (l *playedLog) mark(m *broker.Marker) (code int16) {
	switch p := l.producers[m.Producer]; {
	case p != nil && m.ProducerEpoch < p.epoch:
		return kerr.InvalidProducerEpoch.Code
	case p != nil && m.CoordinatorEpoch < p.coordinator:
		return kerr.TransactionCoordinatorFenced.Code
	}
	const firstTimestamp, maxTimestamp = 27, 35
	b, now := kafkawire.AppendMarker(nil, m.Producer, m.ProducerEpoch, m.Commit), uint64(time.Now().UnixMilli())
	binary.BigEndian.PutUint64(b[firstTimestamp:], now)
	binary.BigEndian.PutUint64(b[maxTimestamp:], now)
	binary.BigEndian.PutUint32(b[coordinatorEpochAt:], uint32(m.CoordinatorEpoch))
	l.store(seal(b))
	return 0
}

func (l *playedLog) store(b kafkawire.Batch) {
	binary.BigEndian.PutUint64(b, uint64(l.end))
	l.batches, l.end = append(l.batches, b), partlog.LastOffset(b)+1
	if b.ProducerID() < 0 {
		return
	}
	if l.producers == nil {
		l.producers = make(map[int64]*playedProducer)
	}
	p := l.producers[b.ProducerID()]
	if p == nil {
		p = &playedProducer{open: -1}
		l.producers[b.ProducerID()] = p
	}
	if p.epoch != b.ProducerEpoch() {
		p.epoch, p.recent = b.ProducerEpoch(), nil
	}
	if b.IsControl() {
		p.open, p.coordinator = -1, int32(binary.BigEndian.Uint32(b[coordinatorEpochAt:]))
		return
	}
	if p.recent = append(p.recent[max(len(p.recent)-backlog.MaxInFlight+1, 0):], b); b.IsTransactional() && p.open < 0 {
		p.open = b.BaseOffset()
	}
}

// lose removes the last n batches, and what the producers' states had of them.
func (l *playedLog) lose(n int) {
	kept := l.batches[:max(len(l.batches)-n, 0)]
	*l = playedLog{start: l.start}
	for _, b := range kept {
		l.store(b)
	}
}

func (l *playedLog) stable() int64 {
	stable := l.end
	for _, p := range l.producers {
		if p.open >= 0 {
			stable = min(stable, p.open)
		}
	}
	return max(stable, l.start)
}

// read returns the batches with an offset in [from, to).
func (l *playedLog) read(from, to int64) (raw []byte) {
	for _, b := range l.batches {
		if partlog.LastOffset(b) >= max(from, l.start) && b.BaseOffset() < to {
			raw = append(raw, b...)
		}
	}
	return raw
}
