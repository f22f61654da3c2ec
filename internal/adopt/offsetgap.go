package adopt

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/offsetgap"
)

// An earlier cluster's consumers may have read records that this broker never got. Its topics therefore continue after a gap, as
// after a recovery. A broker that no cluster has had is the only source of its records, and gets no gap.

// reserveOffsets sets the ReservedEnd of each partition of an earlier cluster's topic.
func reserveOffsets(c *foreigntopics.Content, noted standalone.Topic, broker standalone.Completeness) {
	lost := offsetgap.UnknownLoss
	if !broker.At.IsZero() {
		lost = time.Since(broker.At)
	}

	known := make([]int64, len(c.Partitions))
	for n, p := range c.Partitions {
		known[n] = p.End
		if n < len(noted.Reserved) {
			known[n] = max(p.End, noted.Reserved[n])
		}
	}

	complete := broker.Certain
	for _, o := range c.Offsets {
		if o.Partition < 0 || int(o.Partition) >= len(known) {
			continue
		}
		if reached := offsetgap.Reached(known[o.Partition], o.Offset); reached > known[o.Partition] { // as after a power cut
			known[o.Partition] = reached
			complete = false
		}
	}

	rate := noted.Rate
	if !broker.HasRates {
		rate = max(rate, c.Rate)
	}
	var margin int64
	if !complete {
		margin = offsetgap.Bound(rate, lost)
	}
	for n := range c.Partitions {
		p := &c.Partitions[n]
		reserve(p, min(known[n]-p.End, fsm.MaxReservedOffsets)+margin)
	}
}

// reserve makes a partition leave that many offsets unused after its end.
func reserve(p *fsm.AdoptedPartition, offsets int64) {
	p.ReservedEnd = 0
	if offsets > 0 {
		p.ReservedEnd = p.End + min(offsets, fsm.MaxReservedOffsets)
	}
}

// settleGaps applies what the source broker did not know to its gaps, and notes them in the result.
func (p *adoptPlan) settleGaps() {
	for n := range p.scan.Partitions {
		part := &p.scan.Partitions[n]
		switch {
		case p.request.SkipOffsets != nil:
			reserve(part, *p.request.SkipOffsets)
		case part.ReservedEnd > 0:
			reserve(part, part.ReservedEnd-part.End+p.longestCopy(n)-part.End)
		}

		first := max(part.End, part.ReservedEnd)
		p.result.FirstNewOffsets = append(p.result.FirstNewOffsets, first)
		p.result.Gap += first - part.End
	}
}

// longestCopy returns the highest log end offset that any broker has for a partition.
func (p *adoptPlan) longestCopy(partition int) int64 {
	end := p.scan.Partitions[partition].End
	for _, t := range p.copies {
		if partition < len(t.Partitions) {
			end = max(end, t.Partitions[partition].End)
		}
	}
	return end
}
