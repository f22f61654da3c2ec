package monitor

import (
	"lockstep/internal/sys/finding"
)

// Findings are what a node's components report for status. They do not affect leadership.
type Findings struct {
	All []finding.Finding `json:"all,omitempty"`
}

func (m *Monitor) ownFindings() (f Findings) {
	for _, find := range m.cfg.Findings {
		f.All = append(f.All, find()...)
	}
	f.All = append(f.All, m.own.unreached.Get()...)
	return f
}
