package aclsync

import (
	"cmp"
	"slices"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/sys/words"
	"lockstep/kafkawire"
)

// maxNamed is how many ACLs, quotas or users a finding names.
const maxNamed = 5

// findings are shown by lockstep status.
type findings struct{ found []finding.Finding }

func (f *findings) report(found finding.Finding) { f.found = append(f.found, found) }

// comparison is the result of comparing the broker with the catalog once.
type comparison struct {
	Holdings
	findings
	outdated map[kafkawire.User]bool // users whose last change the broker rejected
	whole    bool                    // the reconciliation ended without an error
	run      <-chan struct{}         // closed when the broker goes down: it may come back from a backup
}

func (c *comparison) current() bool { return c != nil && !watch.Closed(c.run) }

// Findings returns the problems and warnings for lockstep status.
func (e *Enforcer) Findings() []finding.Finding {
	s := e.compared.Load()
	if !s.current() {
		return nil
	}

	lacking := cmp.Or(e.lacking.Load(), new(findings))
	return slices.Concat(e.unconfirmed(), s.found, lacking.found)
}

// joinFirst joins the first maxNamed names, and counts the rest.
func joinFirst(names []string) string {
	slices.Sort(names)
	return words.List(names, maxNamed)
}
