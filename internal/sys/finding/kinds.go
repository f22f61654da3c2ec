package finding

import "slices"

// Kind says what a finding is about. Scripts rely on kinds, so a released one keeps its name and its meaning.
type Kind string

// Other describes a kind that this release does not know.
const Other Kind = "other"

const (
	troubleshooting = "docs/operating/troubleshooting.md"
	waitForCatchUp  = "do not stop another node, and wait with lockstep status --wait 24h"
)

// Description is what all findings of a kind have in common. A finding may have another level, and a more exact step or page.
type Description struct {
	Kind    Kind
	Level   Level
	Meaning string // for the manual, in Markdown
	Next    string
	Page    string
}

var other = Description{Other, Problem, "A node of a newer release reports a kind that this release does not know.",
	"if the problem persists, run lockstep doctor on each affected machine",
	troubleshooting}

// Section is a part of the manual's table of kinds.
type Section struct {
	Title string
	Kinds []Description
}

// Sections returns every kind.
func Sections() []Section {
	return []Section{
		{"Nodes", ofNodes},
		{"Brokers and replicas", ofReplicas},
		{"Disks and Raft logs", ofDisks},
		{"Advertised addresses", ofAddresses},
		{"What a restart needs", ofRestarts},
		{"Access", ofAccess},
		{"Applications", ofClients},
		{"The backup", ofBackup},
		{"Other releases", []Description{other}},
	}
}

// Describe returns the description of a kind. For an unknown kind, as sent by a newer release, it returns the description of Other.
func Describe(kind Kind) Description {
	for _, s := range Sections() {
		if i := slices.IndexFunc(s.Kinds, func(d Description) bool { return d.Kind == kind }); i >= 0 {
			return s.Kinds[i]
		}
	}
	return other
}
