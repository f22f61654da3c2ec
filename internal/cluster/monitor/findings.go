package monitor

import (
	"slices"

	"lockstep/internal/sys/finding"
)

// Findings are what a node's components report for status. They do not affect leadership.
type Findings struct {
	All []finding.Finding `json:"all,omitempty"`

	// Older releases send and read only these messages.
	Problems []string `json:"problems,omitempty"` // the cluster is not healthy
	Limits   []string `json:"limits,omitempty"`   // those of Problems that only concern clients
	Warnings []string `json:"warnings,omitempty"`
}

func (m *Monitor) ownFindings() (f Findings) {
	for _, find := range m.cfg.Findings {
		f.add(find())
	}
	f.add(m.own.unreached.Get())
	return f
}

func (f *Findings) add(all []finding.Finding) {
	problems, warnings := finding.Messages(all)
	f.All = append(f.All, all...)
	f.Problems = append(f.Problems, problems...)
	f.Warnings = append(f.Warnings, warnings...)

	for _, found := range all {
		if found.Level == finding.Clients {
			f.Limits = append(f.Limits, found.String())
		}
	}
}

// Values returns the findings, of an older node too.
func (f *Findings) Values() (all []finding.Finding) {
	if f.All != nil {
		return f.All
	}

	for _, message := range f.Problems {
		level := finding.Problem
		if slices.Contains(f.Limits, message) {
			level = finding.Clients
		}
		all = append(all, finding.OfOlderNode(message, level))
	}
	for _, message := range f.Warnings {
		all = append(all, finding.OfOlderNode(message, finding.Warning))
	}
	return all
}
