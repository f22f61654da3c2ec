package status

import (
	"lockstep/fsm"
)

// Transactions is the catalog's part of transactions, as the asked node has it.
type Transactions struct {
	On     bool   `json:"on"`
	Reason string `json:"reason,omitempty"` // why they are not
	Open   int    `json:"open"`             // or prepared (PrepareCommit, PrepareAbort)
	IDs    int    `json:"ids"`
}

// addTransactions also warns of outcomes that a recovery left different.
func (c *Reporter) addTransactions(s *Cluster) {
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
		_, _, t.Reason = c.monitor.TransactionSupport()
	}
}
