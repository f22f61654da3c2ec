package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
)

// gapsStateVersion is the snapshot format with Open.HasGap.
const gapsStateVersion = placesStateVersion + 14

// maxGapFillers bounds the items that one partition gains by a command.
const maxGapFillers = 1 << 16

// SkipOffsets appends a gap to partitions: offsets that no record will ever have. It occurs only in the stored logs of release
// 1.5.0, where it has the place of ReserveOffsets.
type SkipOffsets struct {
	Gaps []Gap `json:"gaps"`
}

// Gap is the part of a SkipOffsets for one partition.
type Gap struct {
	TP TP `json:"tp"`
	// Fillers is the length of the gap, in batches of partlog.GapStep offsets.
	Fillers int64 `json:"fillers"`
	// Below, unless it is 0, leaves the gap only in a log that ends below this offset. The command can then be repeated.
	Below int64 `json:"below,omitempty"`
}

// skipOffsets ignores partitions that are not open. The result lists the others.
func (g *Group) skipOffsets(a *SkipOffsets, log gains) (r Result) {
	for _, gap := range a.Gaps {
		if gap.Fillers < 1 || gap.Fillers > maxGapFillers {
			return rejected(kerr.InvalidRequest.Code, "partition %s cannot have a gap of %d fillers", gap.TP, gap.Fillers)
		}
	}

	for _, gap := range a.Gaps {
		p := g.Partitions[gap.TP]
		if p == nil {
			continue
		}
		if gap.Below > 0 && p.NextOffset >= gap.Below {
			continue
		}
		for range gap.Fillers {
			log.append(p, p.End().PlaceGap(p.TP.Topic, partlog.GapStep))
		}
		g.noteGap(p.TP.Topic)
		r.Partitions = append(r.Partitions, p.TP)
	}
	return r
}

func (g *Group) noteGap(topic uint64) {
	if old := g.Topics[topic]; old != nil && !old.HasGap {
		changed := *old
		changed.HasGap = true
		g.Topics[topic] = &changed
	}
}

// hasGaps reports whether any partition of the group has had a gap.
func (g *Group) hasGaps() bool {
	for _, o := range g.Topics {
		if o.HasGap {
			return true
		}
	}
	return false
}
