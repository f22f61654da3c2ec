package foreigntopics

import (
	"cmp"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

const (
	// maxInFlight is how many batches a producer may have in flight to a partition, and may therefore retry.
	maxInFlight = 5
	// maxSenders bounds the producers per partition whose state is imported. The most recent writers are kept.
	maxSenders = 1000
	// sendersOfTopic is about how many batches KeepSenders keeps per topic. The catalog stores them for ever.
	sendersOfTopic = 2000
)

// senders collects the last batches of a log's idempotent producers. The zero value is ready.
type senders struct {
	last    map[int64][]fsm.AdoptedBatch // by producer, without gaps between their sequences
	highest int64                        // the highest producer id of a client
}

// clientsBelow is above every producer id that a broker or a cluster gives to clients.
const clientsBelow = 1 << 60

func (s *senders) note(b kafkawire.Batch) {
	if partlog.ByNode(b) { // any producer may have continued through a node since, under the node's producer id
		clear(s.last)
	}
	sender := b.Sender()
	id := sender.ID
	if id < 0 || id >= clientsBelow {
		return
	}
	s.highest = max(s.highest, id)
	// An open transaction is aborted, so its batches must not be used for deduplication.
	if b.IsTransactional() || sender.Sequence < 0 {
		return
	}
	s.add(fsm.AdoptedBatch{Producer: id, Epoch: sender.Epoch, Sequence: sender.Sequence, Count: b.LastOffsetDelta() + 1, Offset: b.BaseOffset()})
}

func (s *senders) add(next fsm.AdoptedBatch) {
	id := next.Producer
	kept := s.last[id]
	switch n := len(kept); {
	case n > 0 && !kept[n-1].Precedes(next):
		kept = kept[:0]
	case n == maxInFlight:
		kept = append(kept[:0], kept[1:]...)
	case s.last == nil:
		s.last = make(map[int64][]fsm.AdoptedBatch)
	}
	s.last[id] = append(kept, next)
	if len(s.last) > 2*maxSenders {
		s.trim()
	}
}

// all returns the batches in the order in which add takes them.
func (s *senders) all() (all []fsm.AdoptedBatch) {
	for _, kept := range s.last {
		all = append(all, kept...)
	}
	slices.SortFunc(all, byOffset)
	return all
}

// keepOnly forgets the producers that the broker has forgotten, so that a Prescan does not grow with a log's history.
func (s *senders) keepOnly(remembered []broker.Producer) {
	last := make(map[int64][]fsm.AdoptedBatch)
	for _, p := range remembered {
		if kept := s.last[p.ID]; kept != nil {
			last[p.ID] = kept
		}
	}
	s.last = last
}

// trim keeps the producers that wrote last.
func (s *senders) trim() {
	var newest []fsm.AdoptedBatch
	for _, kept := range s.last {
		newest = append(newest, kept[len(kept)-1])
	}
	slices.SortFunc(newest, byOffset)
	for _, b := range newest[:max(0, len(newest)-maxSenders)] {
		delete(s.last, b.Producer)
	}
}

func byOffset(a, b fsm.AdoptedBatch) int { return cmp.Compare(a.Offset, b.Offset) }

// producersFromLog derives the producer state from the log, for a broker without DescribeProducers.
func (s *senders) producersFromLog(partition int32) (all []broker.Producer) {
	for id, kept := range s.last {
		last := kept[len(kept)-1]
		all = append(all, broker.Producer{Partition: partition, ID: id, Epoch: last.Epoch, LastSequence: last.LastSequence()})
	}
	return all
}

// batches returns the last batches of each producer whose sequence in the log matches the broker's producer state. For the
// others the cleaner may have removed newer batches, so their next batch would be rejected as out of order.
func (s *senders) batches(partition int32, remembered []broker.Producer) (all []fsm.AdoptedBatch) {
	s.trim()
	for _, p := range remembered {
		kept := s.last[p.ID]
		if n := len(kept); p.Partition == partition && n > 0 && kept[n-1].Epoch == p.Epoch && kept[n-1].LastSequence() == p.LastSequence {
			all = append(all, kept...)
		}
	}
	slices.SortFunc(all, byOffset)
	return all
}

// KeepSenders copies the most recent batches of Senders into Partitions, for deduplication. A batch that a producer may still
// retry is among the last of its log.
func (c *Content) KeepSenders() {
	for n, batches := range c.Senders {
		share := max(maxInFlight, sendersOfTopic/len(c.Senders))
		c.Partitions[n].Senders = batches[max(0, len(batches)-share):]
	}
}
