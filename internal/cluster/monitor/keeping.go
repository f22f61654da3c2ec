package monitor

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// RetentionSettings holds a node's retention settings for consumer offsets and transactional ids. The catalog's leader applies them.
type RetentionSettings struct {
	Offsets          time.Duration `json:"offsets"`                // groups.offsets_retention
	TransactionalIDs int32         `json:"transactional_ids"`      // transactions.max_ids
	StateMemory      int           `json:"state_memory,omitempty"` // above it producers are evicted; 0: unknown
}

// keepEverything is assumed for a node whose settings are unknown. The duration is halved so that sums do not overflow.
var keepEverything = RetentionSettings{Offsets: math.MaxInt64 / 2, TransactionalIDs: math.MaxInt32}

func (m *Monitor) ownRetention() RetentionSettings {
	own := m.cfg.RetentionSettings
	own.Offsets = cmp.Or(m.cfg.OffsetsRetention(), keepEverything.Offsets)
	return own
}

// RetentionSettings returns the larger of this node's settings and the median of the catalog's voters, so that one misconfigured node
// cannot expire anything early. Any goroutine.
func (m *Monitor) RetentionSettings() RetentionSettings {
	announced := m.Announcements()
	offsets, ids := []time.Duration{}, []int32{}
	var memory []int
	for _, id := range m.node.Catalog().Voters() {
		k := keepEverything
		if a := announced[id]; id == m.cfg.Self {
			k = m.ownRetention()
		} else if a != nil && a.RetentionSettings != (RetentionSettings{}) {
			k = a.RetentionSettings
		}
		offsets, ids = append(offsets, k.Offsets), append(ids, k.TransactionalIDs)
		memory = append(memory, cmp.Or(k.StateMemory, math.MaxInt))
	}
	if len(ids) == 0 {
		return keepEverything
	}
	slices.Sort(offsets)
	slices.Sort(ids)
	slices.Sort(memory)

	majority, own := len(ids)/2, m.ownRetention()
	agreed := RetentionSettings{Offsets: max(offsets[majority], own.Offsets), TransactionalIDs: max(ids[majority], own.TransactionalIDs)}
	if memory[majority] < math.MaxInt {
		agreed.StateMemory = max(memory[majority], own.StateMemory)
	}
	return agreed
}
