package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

// keptBatches is how many batches of a producer a partition remembers, to detect duplicates (in Kafka
// ProducerStateEntry.NUM_BATCHES_TO_RETAIN).
const keptBatches = 5

// producer is what a partition remembers of an idempotent producer.
type producer struct {
	id         int64
	usedMs     int64
	maxDropped int64 // highest offset of this epoch's batches that are no longer kept; −1 if all are

	// The kept batches, oldest first, and then zeros. Their sequences have no gaps, and end at lastSeq.
	offsets [keptBatches]int64
	counts  [keptBatches]int32

	lastSeq int32
	epoch   int16
	kept    int8
}

// check follows Kafka's ProducerAppendInfo.checkSequence and ProducerStateEntry.findDuplicateBatch. offset is the log's
// next one.
func (pr *producer) check(s kafkawire.Sender, offset int64) PartResult {
	next := int32(0)
	switch {
	case s.Epoch < pr.epoch:
		return PartResult{Verdict: Rejected, Code: kerr.InvalidProducerEpoch.Code}
	case s.Epoch == pr.epoch:
		if at := pr.offsetOf(s); at >= 0 {
			return PartResult{Verdict: Duplicate, BaseOffset: at}
		}
		next = addSequence(pr.lastSeq, 1)
	}

	if s.Sequence != next {
		return PartResult{Verdict: Rejected, Code: kerr.OutOfOrderSequenceNumber.Code}
	}
	return PartResult{Verdict: Appended, BaseOffset: offset}
}

// offsetOf returns the offset of the oldest kept batch with these sequences, or −1.
func (pr *producer) offsetOf(s kafkawire.Sender) int64 {
	offset := int64(-1)
	first := addSequence(pr.lastSeq, 1)
	for i := pr.kept - 1; i >= 0; i-- {
		first = addSequence(first, -pr.counts[i])
		if first == s.Sequence && pr.counts[i] == s.Count {
			offset = pr.offsets[i]
		}
	}
	return offset
}

// note records a batch that is about to be appended at offset, for deduplication.
func (pr *producer) note(s kafkawire.Sender, offset int64) {
	if s.Epoch != pr.epoch {
		*pr = producer{id: pr.id, usedMs: pr.usedMs, epoch: s.Epoch, maxDropped: -1}
	}
	if pr.kept == keptBatches {
		pr.maxDropped = pr.offsets[0]
		copy(pr.offsets[:], pr.offsets[1:])
		copy(pr.counts[:], pr.counts[1:])
		pr.kept--
	}

	pr.offsets[pr.kept] = offset
	pr.counts[pr.kept] = s.Count
	pr.kept++
	pr.lastSeq = addSequence(s.Sequence, s.Count-1)
}

// truncate removes the producer's batches from offset on. It returns false if the
// producer's next sequence is unknown then.
func (pr *producer) truncate(offset int64) bool {
	for pr.kept > 0 && pr.offsets[pr.kept-1] >= offset {
		pr.kept--
		pr.lastSeq = addSequence(pr.lastSeq, -pr.counts[pr.kept])
		pr.offsets[pr.kept] = 0
		pr.counts[pr.kept] = 0
	}
	return pr.kept > 0 || pr.maxDropped < offset
}
