package monitor

import (
	"maps"
	"slices"

	"lockstep/fsm"
)

// TransactionStatus is the catalog's part of transactions, as the asked node has it.
type TransactionStatus struct {
	On     bool   `json:"on"`
	Reason string `json:"reason,omitempty"` // why they are not
	Open   int    `json:"open"`             // or ending
	IDs    int    `json:"ids"`
}

// outdatedForTransactions returns what clients are told below fsm.TransactionLevel: the node that holds the
// level back. Without one it is about to rise, and clients shall try again.
func outdatedForTransactions(announced map[int32]*Announcement) string {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if a := announced[id]; a.FeatureLevel < fsm.TransactionLevel {
			return "node " + itoa(id) + " runs an older build: " + a.Version
		}
	}
	return ""
}

// addTransactions also warns of outcomes that a recovery left different.
func (c *Monitor) addTransactions(s *Status) {
	t := &s.Transactions
	c.node.Catalog().Read(func(g *fsm.Group) {
		ts := g.Catalog.Transactions
		t.On, t.Reason = ts.On, ts.WhyOff
		t.IDs, t.Open = ts.Count()
		for _, d := range ts.Differences {
			s.Warnings = append(s.Warnings, "after the recovery "+d)
		}
	})
	if !t.On && t.Reason == "" {
		_, _, t.Reason = c.TransactionSupport()
	}
}
