package monitor

import (
	"math"
	"slices"
	"time"
)

// Keeping holds a node's retention settings for consumer offsets and transactional ids. The catalog's leader applies them.
type Keeping struct {
	Offsets          time.Duration `json:"offsets"`           // groups.offsets_retention
	TransactionalIDs int32         `json:"transactional_ids"` // transactions.max_ids
}

// keepEverything is assumed for a node whose settings are unknown. The duration is halved so that sums do not overflow.
var keepEverything = Keeping{Offsets: math.MaxInt64 / 2, TransactionalIDs: math.MaxInt32}

// Keeping returns the larger of this node's settings and the median of the catalog's voters, so that one misconfigured node
// cannot expire anything early. Any goroutine.
func (c *Monitor) Keeping() Keeping {
	announced := c.Announcements()
	offsets, ids := []time.Duration{}, []int32{}
	for _, id := range c.node.Catalog().Voters() {
		k := keepEverything
		if a := announced[id]; id == c.cfg.Self {
			k = c.cfg.Keeping
		} else if a != nil && a.Keeping != (Keeping{}) {
			k = a.Keeping
		}
		offsets, ids = append(offsets, k.Offsets), append(ids, k.TransactionalIDs)
	}
	if len(ids) == 0 {
		return keepEverything
	}
	slices.Sort(offsets)
	slices.Sort(ids)
	majority := len(ids) / 2
	return Keeping{max(offsets[majority], c.cfg.Keeping.Offsets), max(ids[majority], c.cfg.Keeping.TransactionalIDs)}
}
