package fsm

import (
	"cmp"
	"slices"

	"lockstep/fsm/partlog"

	"github.com/twmb/franz-go/pkg/kerr"
)

// LogStart raises a partition's log start offset. A lower offset changes nothing. The
// result has TP, and as BaseOffset the log start offset afterwards.
type LogStart struct {
	TP     TP    `json:"tp"`
	Offset int64 `json:"offset"`
	// Revision is set for deletions by retention: the revision of the topic config under which the records expired. If the config
	// has changed since, the command is rejected.
	Revision *uint64 `json:"revision,omitempty"`
}

// Truncate removes a partition's log from Offset on. It is proposed if every member's broker permanently rejects the batch at
// Offset, that batch is not certain, and no broker holds anything from there on. None of the removed records was then acknowledged.
// The verdict is Done only if the log was truncated. Then the result has TP, Offset as BaseOffset, and Hash.
type Truncate struct {
	TP TP `json:"tp"`
	// Index is the Raft entry of the refused batch. Two nodes may propose the same
	// truncation. The second one must not remove what was appended at Offset after the
	// first. So a Truncate has no effect if its entry precedes the partition's last
	// truncation.
	Index    uint64 `json:"index"`
	Offset   int64  `json:"offset"`   // of the refused batch
	Hash     uint64 `json:"hash"`     // Partition.Hash just before it
	Sequence int32  `json:"sequence"` // the next sequence of the applier, at Offset
}

func (g *Group) logStart(a *LogStart) Result {
	p, ok := g.Partitions[a.TP]
	if !ok {
		return g.notOpen(a.TP)
	}
	if o := g.Topics[a.TP.Topic]; a.Revision != nil && *a.Revision != o.Revision {
		r := rejected(CodeStaleRevision, "the topic's settings are at revision %d, not %d", o.Revision, *a.Revision)
		r.TP = a.TP
		return r
	}
	if a.Offset > p.NextOffset {
		r := rejected(kerr.OffsetOutOfRange.Code, "offset %d is beyond the log end offset %d", a.Offset, p.NextOffset)
		r.TP = a.TP
		return r
	}
	if a.Offset > p.LogStart {
		p.LogStart = a.Offset
		p.dropHashPointsBelow(a.Offset)
		p.dropSpansBelow(a.Offset)
		g.derived.changed.Note(a.TP)
		g.SharePartitions.Fit(a.TP, p.log())
	}
	return Result{TP: a.TP, BaseOffset: p.LogStart}
}

func (g *Group) notOpen(tp TP) Result {
	r := rejected(kerr.UnknownTopicOrPartition.Code, "partition is not open")
	r.TP = tp
	return r
}

func (g *Group) truncate(a *Truncate) Result {
	p, ok := g.Partitions[a.TP]
	if !ok {
		return g.notOpen(a.TP)
	}
	r := p.checkTruncate(a, g.Index)
	if r.Verdict != Rejected {
		p.truncate(a, g.Index)
		g.derived.changed.Note(a.TP)
		g.SharePartitions.Fit(a.TP, p.log())
		r.BaseOffset = p.NextOffset
		r.Truncated = partlog.HashPoint{Offset: p.NextOffset, Hash: p.Hash, Sequence: p.Sequence}
	}
	r.TP = a.TP
	return r
}

// Truncated returns a copy of the partition as a later truncation leaves it: the log up to
// offset, with the hash and the sequence of the truncation's result. The sequence is read only if the
// partition has had transactions.
func (p *Partition) Truncated(offset int64, hash uint64, sequence int32) *Partition {
	c := p.clone()
	c.truncate(&Truncate{Offset: offset, Hash: hash, Sequence: sequence}, p.truncateIndex)
	return c
}

// TruncatedAfter says whether an entry after index truncated the log.
func (p *Partition) TruncatedAfter(index uint64) bool { return p.truncateIndex > index }

// checkTruncate refuses a truncation that no longer fits the partition. The log may have
// changed since the decision.
func (p *Partition) checkTruncate(a *Truncate, index uint64) Result {
	there, _ := p.End().Rewind(a.Offset, p.EpochStart)
	switch seq := there.Next.Sequence; {
	case a.Index == 0 || a.Index >= index:
		return rejected(kerr.InvalidRequest.Code, "a truncation names the Raft entry of the refused batch, not %d", a.Index)
	case a.Index < p.truncateIndex: // if equal, the batch followed the truncation in the same entry
		return rejected(kerr.InvalidRequest.Code, "entry %d precedes the truncation at %d", a.Index, p.truncateIndex)
	case a.Offset >= p.NextOffset || a.Offset < p.LogStart:
		return rejected(kerr.OffsetOutOfRange.Code, "offset %d is not within [%d,%d)", a.Offset, p.LogStart, p.NextOffset)
	case !p.isBatchBoundary(a.Offset):
		return rejected(kerr.InvalidRequest.Code, "offset %d lies within a batch", a.Offset)
	case a.Offset > p.EpochStart && a.Sequence != seq && !p.transactionsExplainSequence(a, seq):
		return rejected(kerr.InvalidRequest.Code, "sequence %d at offset %d, not %d", seq, a.Offset, a.Sequence)
	}
	if i, ok := slices.BinarySearchFunc(p.HashPoints, a.Offset, compareOffset); ok && p.HashPoints[i].Hash != a.Hash {
		return rejected(kerr.InvalidRequest.Code, "the log has another hash at offset %d", a.Offset)
	}
	return Result{}
}

// transactionsExplainSequence reports whether transactions can account for a truncation's sequence being higher than byOffsets:
// transactional batches and markers take offsets, but none of the applier's sequence numbers.
func (p *Partition) transactionsExplainSequence(a *Truncate, byOffsets int32) bool {
	return p.HadTransactions() && a.Sequence >= 0 && int64(addSequence(a.Sequence, -byOffsets)) <= p.NextOffset-a.Offset
}

// isBatchBoundary says whether a batch may begin at an offset below the log end, as far as
// batches are remembered.
func (p *Partition) isBatchBoundary(offset int64) bool {
	if l := &p.LastBatch; l.Count > 0 && offset > l.Base {
		return false
	}
	for pr := range p.producers.newestFirst() {
		for i := range pr.kept {
			if pr.offsets[i] < offset && offset < pr.offsets[i]+int64(pr.counts[i]) {
				return false
			}
		}
	}
	return true
}

func compareOffset(c partlog.HashPoint, offset int64) int { return cmp.Compare(c.Offset, offset) }

// truncate removes the partition's log from an offset on.
//
// An idempotent producer whose batches are removed got a retriable error for them, or no response yet. It sends them
// again with the same sequences. They must be neither duplicates, for they are stored nowhere, nor out of order, which
// is a fatal error for some clients. So the producer's last sequence goes back to the one before the first removed
// batch, even if no earlier batch is remembered. Only that batch may come next: if a later one overtook it and was
// appended, the first could never follow (KAFKA-15591).
//
// Retries of batches below the offset are acknowledged as duplicates while they are remembered, and rejected
// afterwards. If the client gives up the refused batch, it continues in its next epoch from sequence 0 (KIP-360), which
// is accepted too. A producer with more than five batches in flight may have lost one that is no longer remembered.
// Then the partition forgets the producer, and accepts any sequence from it.
//
// Two things are not restored: the order in which producers are forgotten, and those that
// were forgotten because of a removed batch's producer.
func (p *Partition) truncate(a *Truncate, index uint64) {
	end, epochStart := p.End().Rewind(a.Offset, p.EpochStart)
	if p.HadTransactions() && a.Offset > p.EpochStart {
		end.Next.Sequence = a.Sequence
	}
	end.Hash = a.Hash
	p.EpochStart = epochStart
	p.setEnd(end)
	p.truncateGap()
	p.truncateSpans()
	p.LastBatch = partlog.Header{}
	p.truncateIndex = index
	p.truncateTransactions(a.Offset)
	p.truncateProducers(a.Offset)
	n, _ := slices.BinarySearchFunc(p.HashPoints, a.Offset, compareOffset)
	p.HashPoints = p.HashPoints[:n]
	// The bytes since the last hash point are unknown, so add one here.
	p.spacing.bytesSince = 0
	if a.Offset > 0 {
		p.addHashPoint()
	}
}

// truncateProducers forgets the batches from offset on.
func (p *Partition) truncateProducers(offset int64) {
	var unknown []int64
	for pr := range p.producers.newestFirst() {
		if !pr.truncate(offset) {
			unknown = append(unknown, pr.id)
		}
	}

	for _, id := range unknown {
		p.forgetProducer(id)
	}
}
