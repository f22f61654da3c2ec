package fsm

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// MaxProducers is the number of idempotent producers from which a partition evicts one for each new one: see
// makeRoomForProducer.
const MaxProducers = 10_000

// ProducerExpiryMs is how long a partition remembers an idle producer, on the replicated
// clock (in Kafka producer.id.expiration.ms).
const ProducerExpiryMs = 24 * 60 * 60 * 1000

// ClientProducerBase is the lowest producer id of clients. The ids with which nodes write to brokers are far above it.
const ClientProducerBase = int64(1) << 40

// Partition is the replicated state of one partition: its offsets and producer state, but no records.
type Partition struct {
	TP         TP
	Name       string // of the topic
	NextOffset int64  // the log end offset
	Sequence   int32  // producer sequence with which the next batch goes to the brokers, modulo 2^31
	Hash       uint64 // running hash of the whole log, see partlog.Position
	LogStart   int64  // the log start offset

	// ReservedEnd is the lowest offset that a batch may get; see ReserveOffsets. It stays when the log has passed it, so that a
	// truncation cannot remove the gap.
	ReservedEnd int64
	// GapLength is the number of offsets just below ReservedEnd that are known to be fillers. It is 0 until the gap is appended.
	GapLength int64

	Epoch      int16 // producer epoch with which the next batch goes to the brokers: Group.Recovery
	EpochStart int64 // the first offset that may have Epoch

	LastBatch  partlog.Header      // ends at NextOffset; Count is 0 if it is not known
	HashPoints []partlog.HashPoint // ascending, at most MaxHashPoints
	spacing    hashPointSpacing    // when the next hash point is due

	Spans []Span // size and age of log ranges, from LogStart to NextOffset; only with Group.KeepsSpans

	truncateIndex uint64 // Raft index of the last truncation: a Truncate for an earlier entry is rejected

	producers       producerTable
	forgotProducers bool        // any unknown producer may have written before, until EvictProducers names an id
	expiredBelow    uint64      // an unknown producer with a lower id may have expired: see ExpireProducers
	lateStarts      []lateStart // oldest first: see RefusedBatch

	transactions partitionTransactions
}

func newPartition(tp TP, name string, epoch int16) *Partition {
	return &Partition{TP: tp, Name: name, Epoch: epoch}
}

// clone returns a deep copy.
func (p *Partition) clone() *Partition {
	c := *p
	c.HashPoints = slices.Clone(p.HashPoints)
	c.Spans = slices.Clone(p.Spans)
	c.lateStarts = slices.Clone(p.lateStarts)
	c.transactions = p.transactions.clone()
	c.producers = p.producers.clone()
	return &c
}

// End returns the position at the log end.
func (p *Partition) End() partlog.Position {
	return partlog.Position{Offset: p.NextOffset, Next: partlog.EpochSequence{Epoch: p.Epoch, Sequence: p.Sequence, Known: true}, Hash: p.Hash}
}

func (p *Partition) setEnd(end partlog.Position) {
	p.NextOffset = end.Offset
	p.Epoch = end.Next.Epoch
	p.Sequence = end.Next.Sequence
	p.Hash = end.Hash
}

// admit validates a client's batch. If the verdict is Appended, the caller must append it.
func (p *Partition) admit(b kafkawire.Batch, rules restoreRules, nowMs int64) Result {
	r := Result{Kind: KindAppend, TP: p.TP, LogStart: p.LogStart}
	if why := invalidReason(b, false); why != "" {
		r.Verdict = Rejected
		r.Code = kerr.InvalidRecord.Code
		r.Message = why
		return r
	}
	part := p.judgeBy(rules, b.Sender(), p.FirstNewOffset(), nowMs)
	r.Verdict = part.Verdict
	r.Code = part.Code
	r.BaseOffset = part.BaseOffset
	if r.Verdict != Rejected {
		r.Count = b.Count()
	}
	return r
}

// judge checks a batch's producer id, epoch and sequence, as a Kafka leader does. If the verdict is Appended, it also records the
// batch at offset in the producer state.
func (p *Partition) judge(s kafkawire.Sender, offset, nowMs int64) PartResult {
	if s.ID < 0 {
		return PartResult{Verdict: Appended, BaseOffset: offset}
	}
	if s.Sequence < 0 || s.Epoch < 0 {
		return PartResult{Verdict: Rejected, Code: kerr.InvalidRecord.Code}
	}

	t := &p.producers
	n := t.byID[s.ID]
	switch {
	case n == 0 && !p.admitsUnknown(s):
		return PartResult{Verdict: Rejected, Code: kerr.OutOfOrderSequenceNumber.Code}
	case n == 0:
		n = p.addProducer(s, offset, nowMs)
	case nowMs-t.row(n).usedMs > ProducerExpiryMs && !p.inTransaction(s.ID):
		p.forgetProducer(s.ID)
		n = p.addProducer(s, offset, nowMs)
	default:
		r := t.row(n).check(s, offset)
		if r.Verdict == Duplicate && t.protected { // it has had no response, and may retry again
			t.use(n, nowMs)
		}
		if r.Verdict != Appended {
			return r
		}
	}

	t.use(n, nowMs)
	t.row(n).note(s, offset)
	return PartResult{Verdict: Appended, BaseOffset: offset}
}

// append advances the log end past an item.
func (p *Partition) append(it partlog.Item) {
	p.setEnd(p.End().Advance(it))
	p.LastBatch = it.Header
	p.countBytes(it.Length)
}

// invalidReason says why a batch cannot be in a log, or returns "". Batches are checked in
// full before they are proposed. These checks protect the state machine's own arithmetic.
func invalidReason(b kafkawire.Batch, inTransaction bool) string {
	switch {
	case b.Count() < 1 || b.LastOffsetDelta() != b.Count()-1:
		return "the batch's record count and last offset delta do not agree"
	case b.IsControl():
		return "control batches are not appended"
	case b.IsTransactional() != inTransaction || inTransaction && b.ProducerID() < 0:
		return "a transactional batch needs a producer and a transaction, and no other batch has one"
	case b.ProducerID() >= 0 && (b.BaseSequence() < 0 || b.ProducerEpoch() < 0):
		return "the batch has a producer id, but no sequence"
	}
	return ""
}

// admitsUnknown reports whether a producer that the partition does not know may write.
//
// A new producer starts with sequence 0. A node that did not lead yet may have rejected its first batch. If the next
// one, already in flight, were appended, the first could never follow (KAFKA-15591). An unknown producer may start with
// any sequence, as in Kafka, only if it may have written before: the partition has forgotten producers, or a deleted
// topic had the same name. If its first batches got a non-retriable error, it may start after them.
func (p *Partition) admitsUnknown(s kafkawire.Sender) bool {
	return p.mayBegin(s.ID, s.Epoch, s.Sequence) || p.mayHaveForgotten(s.ID)
}

// addProducer adds a producer whose first batch here is about to be appended at offset.
func (p *Partition) addProducer(s kafkawire.Sender, offset, nowMs int64) rowNumber {
	p.makeRoomForProducer(nowMs)
	p.dropLateStart(s.ID)

	pr := producer{id: s.ID, epoch: s.Epoch, maxDropped: -1}
	if s.Sequence != 0 {
		// The producer wrote here before it was evicted, at unknown offsets.
		pr.maxDropped = offset - 1
	}
	p.producers.added++
	return p.producers.addOldest(pr)
}

// addSequence adds n to a client's sequence number modulo 2^31
// (DefaultRecordBatch.incrementSequence).
func addSequence(seq, n int32) int32 {
	return int32((int64(seq) + int64(n)) & math.MaxInt32)
}
