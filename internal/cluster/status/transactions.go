package status

import (
	"lockstep/fsm"
	"lockstep/internal/sys/finding"
)

// Transactions summarizes the transaction state in the local catalog.
type Transactions struct {
	On     bool   `json:"on"`               // true if transactions may begin
	Reason string `json:"reason,omitempty"` // why transactions are off
	Open   int    `json:"open"`             // the number of ongoing or prepared transactions
	IDs    int    `json:"ids"`              // the number of transactional ids
}

// addTransactions also warns of transactions whose outcome is inconsistent after a cluster recovery.
func (r *Reporter) addTransactions(s *Cluster) {
	t := &s.Transactions
	r.node.Catalog().Read(func(g *fsm.Group) {
		ts := g.Catalog.Transactions
		t.On = ts.On
		t.Reason = ts.WhyOff
		t.IDs, t.Open = ts.Count()
		for _, d := range ts.Differences {
			s.add(finding.New(finding.RecoveredTransaction, "after the recovery %s", d))
		}
	})
	if !t.On && t.Reason == "" {
		_, _, t.Reason = r.monitor.TransactionSupport()
	}
}
