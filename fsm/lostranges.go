package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// LostRanges are the offsets that brokers filled with empty batches after an operator accepted their loss. They may be fewer than
// was accepted, because the Raft log or a returning node may still supply records. No serving replica has a record there, and a
// topic that was never compacted has no other gap.
type LostRanges []Loss

// LoseOffsets records a subrange of an accepted Loss in LostRanges, before a broker fills it. It needs LostRangesLevel.
type LoseOffsets Loss

// Of returns the ranges of a partition.
func (all LostRanges) Of(tp TP) LostRanges {
	return all.where(func(l Loss) bool { return l.TP == tp })
}

// OfTopic returns the ranges of a topic.
func (all LostRanges) OfTopic(topic uint64) LostRanges {
	return all.where(func(l Loss) bool { return l.TP.Topic == topic })
}

func (all LostRanges) where(keep func(Loss) bool) (some LostRanges) {
	for _, l := range all {
		if keep(l) {
			some = append(some, l)
		}
	}
	return some
}

// Skip returns the first offset >= offset that is not lost. All ranges must belong to one partition.
func (all LostRanges) Skip(offset int64) int64 {
	for {
		i := slices.IndexFunc(all, func(l Loss) bool { return l.From <= offset && offset < l.To })
		if i < 0 {
			return offset
		}
		offset = all[i].To
	}
}

// Cover reports whether all offsets in [from, to) are lost. The ranges are of one partition.
func (all LostRanges) Cover(from, to int64) bool { return all.Skip(from) >= to }

func (c *Catalog) loseOffsets(l Loss) (r Result, changed bool) {
	switch accepted, is := c.Loss(l.TP); {
	case c.FeatureLevel < LostRangesLevel:
		return rejected(kerr.InvalidRequest.Code, "keeping lost offsets needs feature level %d, and the cluster has %d", LostRangesLevel, c.FeatureLevel), false
	case c.Lost.Of(l.TP).Cover(l.From, l.To):
		return Result{}, false
	case !is || l.Node != accepted.Node || l.From < accepted.From || l.To > accepted.To:
		return rejected(kerr.InvalidRequest.Code, "the loss of the offsets from %d to below %d is not accepted", l.From, l.To), false
	}
	c.Lost = append(slices.Clip(c.Lost), l)
	return Result{}, true
}

func (c *Catalog) forgetLost(topic uint64) {
	c.Lost = c.Lost.where(func(l Loss) bool { return l.TP.Topic != topic })
}

func (c *Catalog) decodeLost(r *stateReader, all LostRanges, level int) {
	for _, l := range all {
		if level < LostRangesLevel || c.Topics[l.TP.Topic] == nil || l.From < 0 || l.To <= l.From {
			r.Fail("lost offsets from %d to below %d of partition %s, at feature level %d", l.From, l.To, l.TP, level)
		}
		c.Lost = append(c.Lost, l)
	}
}
