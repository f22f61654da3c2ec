package fsm

import (
	"slices"

	"lockstep/fsm/codec"
)

// RefusedBatch records that a producer's batch got a non-retriable error. Some clients then continue with the next sequence. If
// it was the producer's first batch for the partition, the producer may start with that next sequence or with 0. Any other
// sequence would overtake a batch that is still in flight.
//
// For a producer that has written, nothing changes: Kafka rejects the gap, too. Only from RetentionLevel on.
type RefusedBatch struct {
	TP       TP    `json:"tp"`
	Producer int64 `json:"producer"`
	Epoch    int16 `json:"epoch,omitempty"`
	Sequence int32 `json:"sequence"` // of its first record
	Count    int32 `json:"count"`
}

// lateStart is the sequence with which a producer may begin, because its earlier batches were rejected.
type lateStart struct {
	producer int64
	epoch    int16 // in a later epoch the producer starts at 0
	sequence int32
}

// maxLateStarts bounds a partition's late starts. Many producers never use theirs.
const maxLateStarts = 256

// lateStartsFlag is the bit in a partition's encoded flags that says that late starts follow.
const lateStartsFlag = 8

func (g *Group) refusedBatch(a *RefusedBatch) Result {
	p, ok := g.Partitions[a.TP]
	if !ok {
		return g.notOpen(a.TP)
	}
	valid := a.Producer >= 0 && a.Epoch >= 0 && a.Count > 0
	if valid && p.AwaitsFirstBatch(a.Producer) && p.mayBegin(a.Producer, a.Epoch, a.Sequence) {
		p.dropLateStart(a.Producer)
		p.lateStarts = append(p.lateStarts, lateStart{a.Producer, a.Epoch, addSequence(a.Sequence, a.Count)})
	}
	if len(p.lateStarts) > maxLateStarts {
		p.lateStarts = slices.Delete(p.lateStarts, 0, 1)
	}
	return Result{TP: a.TP}
}

// AwaitsFirstBatch reports whether a producer has surely written nothing to the partition.
func (p *Partition) AwaitsFirstBatch(id int64) bool {
	return !p.KnowsProducer(id) && !p.mayHaveForgotten(id)
}

// mayBegin reports whether the first batch of a producer may have a sequence.
func (p *Partition) mayBegin(id int64, epoch int16, sequence int32) bool {
	return sequence == 0 || slices.Contains(p.lateStarts, lateStart{id, epoch, sequence})
}

func (p *Partition) dropLateStart(id int64) {
	p.lateStarts = slices.DeleteFunc(p.lateStarts, func(s lateStart) bool { return s.producer == id })
	if len(p.lateStarts) == 0 {
		p.lateStarts = nil
	}
}

// hasLateStarts reports whether any partition has a lateStart. Builds below RetentionLevel cannot decode such a state.
func (g *Group) hasLateStarts() bool {
	for _, p := range g.Partitions {
		if len(p.lateStarts) > 0 {
			return true
		}
	}
	return false
}

// appendLateStarts writes their count, and each producer, epoch and sequence; nothing if there is none.
func (p *Partition) appendLateStarts(b []byte) []byte {
	if len(p.lateStarts) > 0 {
		b = codec.AppendNumbers(b, int64(len(p.lateStarts)))
	}
	for _, s := range p.lateStarts {
		b = codec.AppendNumbers(b, s.producer, int64(s.epoch), int64(s.sequence))
	}
	return b
}

func (r *stateReader) lateStarts(p *Partition) {
	n := r.Number("late starts", maxLateStarts)
	if n == 0 {
		r.Fail("%s has late starts without a producer", p.TP)
	}
	for range n {
		p.lateStarts = append(p.lateStarts, lateStart{r.Int63("producer id"), r.Int15("producer epoch"), r.Int31("late start")})
	}
}
