package monitor

import (
	"cmp"
	"math"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
)

// keepEverything is assumed for a node whose settings are unknown. The duration is halved so that sums do not overflow.
var keepEverything = announce.RetentionSettings{Offsets: math.MaxInt64 / 2, TransactionalIDs: math.MaxInt32}

func (m *Monitor) ownRetention() announce.RetentionSettings {
	own := m.cfg.RetentionSettings
	own.Offsets = cmp.Or(m.cfg.OffsetsRetention(), keepEverything.Offsets)
	return own
}

// RetentionSettings returns the larger of this node's settings and the median of the catalog's voters, so that one misconfigured node
// cannot expire anything early. Any goroutine.
func (m *Monitor) RetentionSettings() announce.RetentionSettings {
	announced := m.Announcements()
	offsets := []time.Duration{}
	ids := []int32{}
	var memory []int
	for _, id := range m.node.Catalog().Voters() {
		k := keepEverything
		a := announced[id]
		if id == m.cfg.Self {
			k = m.ownRetention()
		} else if a != nil && a.RetentionSettings != (announce.RetentionSettings{}) {
			k = a.RetentionSettings
		}
		offsets = append(offsets, k.Offsets)
		ids = append(ids, k.TransactionalIDs)
		memory = append(memory, cmp.Or(k.StateMemory, math.MaxInt))
	}
	if len(ids) == 0 {
		return keepEverything
	}
	slices.Sort(offsets)
	slices.Sort(ids)
	slices.Sort(memory)

	majority := len(ids) / 2
	own := m.ownRetention()
	agreed := announce.RetentionSettings{Offsets: max(offsets[majority], own.Offsets), TransactionalIDs: max(ids[majority], own.TransactionalIDs)}
	if memory[majority] < math.MaxInt {
		agreed.StateMemory = max(memory[majority], own.StateMemory)
	}
	return agreed
}
