package fsm

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

// A producer that has lost a response may retry its batch after a restore has deleted the topic and written it again; see Pause.
// The catalog therefore carries the producers' last batches from the deletion to the Open of the restored partitions. They travel in
// commands, because no verdict may depend on another partition.

// MaxLastBatches limits a topic's LastBatches, which must fit into one entry.
const MaxLastBatches = 100_000

// LastBatches are the batches that producers may still retry, by partition and by ascending offset. They are never modified.
type LastBatches map[int32][]AdoptedBatch

// Count returns the number of batches in all partitions.
func (l LastBatches) Count() (n int) {
	for _, batches := range l {
		n += len(batches)
	}
	return n
}

// of returns the batches of some partitions, or nil if they have none.
func (l LastBatches) of(partitions []int32) LastBatches {
	some := make(LastBatches)
	for _, n := range partitions {
		if len(l[n]) > 0 {
			some[n] = l[n]
		}
	}
	if len(some) == 0 {
		return nil
	}
	return some
}

// LastBatches returns the batches of a topic's producers that have written within ProducerProtectionMs.
func (g *Group) LastBatches(topic uint64) LastBatches {
	all := make(LastBatches)
	for p := range g.PartitionsOf(topic) {
		batches := slices.DeleteFunc(p.RememberedBatches(), func(b AdoptedBatch) bool {
			return g.ClockMs-p.producers.get(b.Producer).usedMs > ProducerProtectionMs
		})
		slices.SortFunc(batches, func(a, b AdoptedBatch) int { return cmp.Compare(a.Offset, b.Offset) })
		if len(batches) > 0 {
			all[p.TP.Partition] = batches
		}
	}
	return all
}

// Continued says where a restored topic has the records of the topic that the restore has deleted.
type Continued struct {
	Topic  uint64  `json:"topic"`
	Shifts []int64 `json:"shifts"` // by how much the offsets of each partition have risen
}

// continuedBatches returns the last batches of a deleted topic, with their offsets in the restored one. That includes the batches
// below the log start offset, because a consumer may have read them. continued may be nil.
func (c *Catalog) continuedBatches(continued *Continued) LastBatches {
	if continued == nil {
		return nil
	}
	i := slices.IndexFunc(c.names.finalEnds, func(deleted FinalEnds) bool { return deleted.Topic == continued.Topic })
	if i < 0 {
		return nil
	}

	moved := make(LastBatches)
	for n, shift := range continued.Shifts {
		for _, b := range c.names.finalEnds[i].LastBatches[int32(n)] {
			b.Offset += shift
			moved[int32(n)] = append(moved[int32(n)], b)
		}
	}
	if len(moved) == 0 {
		return nil
	}
	return moved
}

// forgetLastBatches drops those of the names for which clients no longer wait. A client that sees a topic's deletion may begin its
// sequences again, and its new batches must not be taken for retries.
func (c *Catalog) forgetLastBatches() {
	for i := range c.names.finalEnds {
		deleted := &c.names.finalEnds[i]
		if deleted.LastBatches != nil && !slices.Contains(c.Adoption.Waiting, deleted.Name) {
			deleted.LastBatches = nil
		}
	}
}

// forgetIfOutOfOrder lets a producer's first new batch after a restore have any sequence. Clients such as aiokafka give up
// batches while the topic is away, and then continue after them in the same epoch.
func (p *Partition) forgetIfOutOfOrder(s kafkawire.Sender, restoredEnd int64) {
	if restoredEnd == 0 || s.Sequence < 0 {
		return
	}
	pr := p.producers.get(s.ID)
	if pr == nil || pr.kept == 0 || pr.offsets[pr.kept-1] >= restoredEnd {
		return
	}
	if pr.check(s, restoredEnd).Code == kerr.OutOfOrderSequenceNumber.Code {
		p.forgetProducer(s.ID)
	}
}
