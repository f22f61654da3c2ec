package fsm

import "lockstep/kafkawire"

// Idempotent producers keep working when Lockstep takes over their broker. Everything here needs feature level WitnessLevel.

// AdoptProducers loads the producers' last batches into an adopted partition, so that retries are deduplicated. It is ignored
// once the log has grown.
type AdoptProducers struct {
	TP      TP             `json:"tp"`
	End     int64          `json:"end"`
	Batches []AdoptedBatch `json:"batches"` // by ascending offset
}

// AdoptedBatch is a batch from before the adoption.
type AdoptedBatch struct {
	Producer int64 `json:"producer"`
	Epoch    int16 `json:"epoch,omitempty"`
	Sequence int32 `json:"sequence"`
	Count    int32 `json:"count"`
	Offset   int64 `json:"offset"`
}

// LastSequence returns the sequence of the batch's last record.
func (b AdoptedBatch) LastSequence() int32 { return addSequence(b.Sequence, b.Count-1) }

// Precedes reports whether next directly follows b in epoch and sequence.
func (b AdoptedBatch) Precedes(next AdoptedBatch) bool {
	return b.Epoch == next.Epoch && addSequence(b.Sequence, b.Count) == next.Sequence
}

func (g *Group) adoptProducers(a *AdoptProducers) Result {
	p, ok := g.Partitions[a.TP]
	if !ok {
		return g.notOpen(a.TP)
	}
	if p.NextOffset == a.End && p.producers.len() == 0 {
		p.remember(a.Batches, false, g.ClockMs)
		g.derived.changed.Note(a.TP)
	}
	return Result{TP: a.TP}
}

// remember rebuilds the producer state from batches that the log had when it was adopted. A producer id in the range of this
// cluster's clients counts only with ownProducers, because an earlier cluster may have given it out.
func (p *Partition) remember(batches []AdoptedBatch, ownProducers bool, clockMs int64) {
	next := int64(0)
	for _, b := range batches {
		if b.Producer >= ClientProducerBase && !ownProducers {
			continue
		}
		if b.Producer < 0 || b.Count < 1 || b.Offset < next || b.Offset > p.NextOffset-int64(b.Count) {
			continue
		}
		p.judge(kafkawire.Sender{ID: b.Producer, Epoch: b.Epoch, Sequence: b.Sequence, Count: b.Count}, b.Offset, clockMs)
		next = b.Offset + int64(b.Count)
	}
}
