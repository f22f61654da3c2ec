package verify

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/admin"
)

// gaps is what the nodes report about a partition's offset gaps, which come from compaction or accept-loss.
type gaps struct {
	some              bool    // a broker's log may have gaps
	anywhere          []int32 // nodes that expect gaps at any offset: compaction, or a loss with an unrecorded range
	noLongerCompacted bool    // a node reports that the topic is no longer compacted
	lost              fsm.LostRanges
	tolerated         int64 // records that not every broker has
}

// note merges a node's report, and returns whether it had new information.
func (g *gaps) note(node int32, i *admin.PartitionInfo) (news bool) {
	news = i.Compacted && !g.some
	g.some = g.some || i.Compacted
	g.noLongerCompacted = g.noLongerCompacted || i.NoLongerCompacted
	if i.Compacted && !i.OnlyLost && !slices.Contains(g.anywhere, node) {
		g.anywhere = append(g.anywhere, node)
		news = true
	}
	for _, l := range i.Lost {
		if !slices.Contains(g.lost, l) {
			g.lost = append(g.lost, l)
			news = true
		}
	}
	return news
}

// tolerateMissing reports whether compaction can explain a record that only some replicas have, and counts it if so. All nodes
// must report compaction, because every node learns that a topic is compacted.
func (g *gaps) tolerateMissing(all []*reading) bool {
	if slices.ContainsFunc(all, func(r *reading) bool { return !slices.Contains(g.anywhere, r.node) }) {
		return false
	}
	g.tolerated++
	return true
}

// uneven reports whether a topic that is not compacted now has records that only some brokers have.
func (g *gaps) uneven() bool { return g.noLongerCompacted && g.tolerated > 0 }

// noteTolerated reports the missing records that were tolerated in a formerly compacted topic. Their cause is unknown.
func (p *Partition) noteTolerated() {
	if h := &p.run.gaps; h.uneven() {
		p.run.problem("%d records are not on every broker, so what a consumer gets depends on its node. If the topic was once compacted, "+
			"that is expected, and there is nothing to do. If it never was, their loss was accepted with accept-loss before feature level "+
			"%d: if you need them, read them directly from the broker that has them, before it is "+
			"rebuilt or replaced", h.tolerated, fsm.LostRangesLevel)
	}
}

// noGap reports a difference if no replica has a record in [from, to) and nothing explains that. It skips transactional logs:
// markers and aborted records leave gaps too, which only a node's scrub can tell apart.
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

// gapsSince reports whether a node learned of new gaps during the comparison, which may have caused false differences. Nodes
// never forget gaps, so a rerun is accurate.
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
