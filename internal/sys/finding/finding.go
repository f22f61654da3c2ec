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
	// Problem is a fault of a node or a replica. The cluster is not healthy, and no other node should stop.
	Problem Level = "problem"
	// Clients means that some clients are refused or wait. The cluster is not healthy, but a node may stop. A client can cause
	// such a finding, and it may take a restart to end it.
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

// HoldsMaintenance reports whether no further node should stop.
func (l Level) HoldsMaintenance() bool { return l.rank() == 0 }

// Finding is one thing that needs attention.
//
// It rests on one node's view. So Next never gives up data, lowers protection or cancels planned work while there is another way:
// it leaves such steps to Page, which checks first. Names that clients have chosen go into What. Next may have only a topic's name,
// whose alphabet is harmless; see advice.Rebuild.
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

// At returns the finding as one about a node.
func (f Finding) At(node int32) Finding {
	f.Node = node
	return f
}

// As returns the finding at another level than that of its kind.
func (f Finding) As(level Level) Finding {
	f.Level = level
	return f
}

// WithNext returns the finding with a more exact step than that of its kind.
func (f Finding) WithNext(format string, args ...any) Finding {
	f.Next = fmt.Sprintf(format, args...)
	return f
}

// WithPage returns the finding with another page than that of its kind.
func (f Finding) WithPage(page string) Finding {
	f.Page = page
	return f
}

// String returns the finding as one message. Older releases take what follows the first semicolon for the next step.
func (f Finding) String() string { return f.What + "; " + f.Next }

// Step returns the next step with its page.
func (f Finding) Step() string { return f.Next + "; see " + f.Page }

// Messages returns findings as older releases read them: those that affect health, and the warnings.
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
