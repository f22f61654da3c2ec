package verify

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/ops/admin"
)

// gaps is what the nodes report of a partition's offsets without records.
type gaps struct {
	some     bool    // a broker's log may have gaps
	anywhere []int32 // the nodes that know of compaction, or of a loss whose offsets were not kept
	over     bool    // one of them says that the topic is not compacted now
	lost     fsm.LostRanges
	excused  int64 // records that not every broker has
}

// note adds a node's report, and returns whether that added anything.
func (h *gaps) note(node int32, i *admin.PartitionInfo) (news bool) {
	news = i.Compacted && !h.some
	h.some, h.over = h.some || i.Compacted, h.over || i.NoLongerCompacted
	if i.Compacted && !i.OnlyLost && !slices.Contains(h.anywhere, node) {
		h.anywhere, news = append(h.anywhere, node), true
	}
	for _, l := range i.Lost {
		if !slices.Contains(h.lost, l) {
			h.lost, news = append(h.lost, l), true
		}
	}
	return news
}

// excuse reports whether compaction may be why only some logs have a record. Every node learns that a topic
// is compacted, so one that does not know it proves the opposite.
func (h *gaps) excuse(all []*reading) bool {
	if slices.ContainsFunc(all, func(r *reading) bool { return !slices.Contains(h.anywhere, r.node) }) {
		return false
	}
	h.excused++
	return true
}

// uneven reports whether a topic that is not compacted now has records that only some brokers have.
func (h *gaps) uneven() bool { return h.over && h.excused > 0 }

// noteExcused reports the differences that were tolerated in such a topic. No node knows their cause.
func (p *Partition) noteExcused() {
	if h := &p.run.gaps; h.uneven() {
		p.run.problem("%d records are not on every broker, so what a consumer gets depends on its node. If the topic was once compacted, "+
			"that is expected, and there is nothing to do. If it never was, they were given up with accept-loss before feature level %d: "+
			"if you need them, read them directly from the broker that has them, before it is rebuilt or replaced", h.excused, fsm.LostRangesLevel)
	}
}

// noGap checks the offsets [from, to), at which no log has a record. Markers and aborted records leave such gaps
// too, and only a node's own scrub can distinguish those.
func (p *Partition) noGap(from, to int64) {
	h := &p.run.gaps
	if from >= to || len(h.anywhere) > 0 || p.run.flat {
		return
	}
	for _, head := range p.run.heads {
		if head.Transactions {
			return
		}
	}
	if at := h.lost.Skip(max(from, p.run.start)); at < to {
		p.differ(at, "no broker has a record there, and no loss of it was accepted")
	}
}

// gapsSince reports whether a node has learnt of gaps during the comparison, which then looked like
// differences. It never forgets them, so the next comparison is right.
func (r *run) gapsSince(fsms map[int32]state) bool {
	for k, p := range r.parts {
		for node, st := range fsms {
			if i := st[k]; p.run.gaps.note(node, &i) && p.Result != Identical {
				return true
			}
		}
	}
	return false
}
