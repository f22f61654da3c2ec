// Package finding is what Lockstep tells an operator about a running cluster: what is wrong, how much that matters, and the next
// step. Any component reports findings. lockstep status, its page, lockstep doctor and status --wait read their fields, and never
// their words.
package finding

import (
	"cmp"
	"fmt"
)

// Level says what a finding means for health and for maintenance.
type Level string

const (
	// Problem means that a node or a replica has failed. The cluster is not healthy, and no other node should be stopped.
	Problem Level = "problem"
	// Clients means that some clients are refused or have to wait. The cluster is not healthy, but a node may be stopped, because a
	// client can cause such a finding, and fixing it may require a restart.
	Clients Level = "clients"
	// Warning does not affect health.
	Warning Level = "warning"
)

// Compare orders levels, the worst first. A level of a newer release counts as the worst.
func (l Level) Compare(other Level) int { return cmp.Compare(l.rank(), other.rank()) }

func (l Level) rank() int {
	switch l {
	case Warning:
		return 2
	case Clients:
		return 1
	default:
		return 0
	}
}

// BlocksMaintenance reports whether a finding of this level means that no further node should be stopped.
func (l Level) BlocksMaintenance() bool { return l.rank() == 0 }

// Finding is one thing that needs attention.
//
// A finding is based on one node's view, which may be wrong. Next therefore never gives up data, lowers protection or cancels
// planned work while there is another way. Such steps are left to Page, which has the reader check first. Names that clients have
// chosen belong in What. The only one allowed in Next is a topic's name, whose characters are harmless; see advice.Rebuild.
type Finding struct {
	// Kind is the name of the finding. Scripts can rely on it.
	Kind  Kind   `json:"kind"`
	Node  int32  `json:"node,omitempty"` // the node that the finding is about, if any
	Level Level  `json:"level"`          // "problem", "clients" or "warning"
	What  string `json:"what"`           // what is wrong
	Next  string `json:"next"`           // the next step
	// Page is the page of the manual, such as docs/operating/full-disk.md, perhaps with an anchor.
	Page string `json:"page"`
	// ExplainedBy is the kind of another finding that causes or repeats this one. The text output shows only the other finding.
	ExplainedBy Kind `json:"explained_by,omitempty"`
}

// New returns a finding with the level, next step and page of its kind.
func New(kind Kind, format string, args ...any) Finding {
	d := Describe(kind)
	return Finding{Kind: kind, Level: d.Level, What: fmt.Sprintf(format, args...), Next: d.Next, Page: d.Page}
}

// At returns a copy of the finding that is about the given node.
func (f Finding) At(node int32) Finding {
	f.Node = node
	return f
}

// As returns a copy of the finding with the given level instead of its kind's default.
func (f Finding) As(level Level) Finding {
	f.Level = level
	return f
}

// WithNext returns a copy of the finding with a more specific next step than its kind's default.
func (f Finding) WithNext(format string, args ...any) Finding {
	f.Next = fmt.Sprintf(format, args...)
	return f
}

// WithPage returns a copy of the finding with the given page instead of its kind's default.
func (f Finding) WithPage(page string) Finding {
	f.Page = page
	return f
}

// String returns the finding as one message.
func (f Finding) String() string { return f.What + "; " + f.Next }

// Step returns the next step with its page.
func (f Finding) Step() string { return f.Next + "; see " + f.Page }

// Messages converts findings to two lists of messages: problems, which affect health, and warnings.
func Messages(all []Finding) (problems, warnings []string) {
	for _, f := range all {
		if f.Level == Warning {
			warnings = append(warnings, f.String())
		} else {
			problems = append(problems, f.String())
		}
	}
	return problems, warnings
}
