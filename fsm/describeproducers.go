package fsm

import "lockstep/fsm/txnids"

// ProducerState is what a partition remembers of a client's producer.
type ProducerState struct {
	txnids.ProducerEpoch
	LastSequence int32
	UsedMs       int64 // on the replicated clock
	FirstOffset  int64 // of its open transaction, -1 if it has none
}

// Producers returns the partition's producers, the most recently used first.
func (p *Partition) Producers() []ProducerState {
	first := make(map[int64]int64, len(p.transactions.open))
	for _, t := range p.transactions.open {
		if _, older := first[t.client]; !older {
			first[t.client] = t.first
		}
	}
	all := make([]ProducerState, 0, p.producers.len())
	for pr := range p.producers.newestFirst() {
		s := ProducerState{txnids.ProducerEpoch{Producer: pr.id, Epoch: pr.epoch}, pr.lastSeq, pr.usedMs, -1}
		if offset, open := first[pr.id]; open {
			s.FirstOffset = offset
		}
		all = append(all, s)
	}
	return all
}

// KnowsProducer reports whether the partition has a producer's sequence.
func (p *Partition) KnowsProducer(id int64) bool { return p.producers.get(id) != nil }
