package aclsync

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/sys/words"
	"lockstep/kafkawire"
)

// maxNamed is how many ACLs, quotas or users a finding names.
const maxNamed = 5

// comparison is the result of comparing the broker with the catalog once, and of the changes that were sent since.
type comparison struct {
	Holdings
	found    []finding.Finding       // shown by lockstep status
	outdated map[kafkawire.User]bool // users whose last change the broker rejected
	whole    bool                    // the reconciliation ended without an error
	noQuotas bool                    // the broker has listed its quotas, and none is for a client
	run      <-chan struct{}         // closed when the broker goes down: it may come back from a backup

	// Only syncLoop uses these.
	source   *fsm.Access                 // only for its identity: a snapshot replaces it
	newAfter uint64                      // rules with a higher revision have not been sent to the broker yet
	revision uint64                      // that the broker has, if whole
	acls     heldACLs                    // of the broker
	quotas   map[kafkawire.Quota]float64 // of the broker's clients
	exempt   bool                        // the node's own quotas have been sent
}

func (c *comparison) isNew(rule fsm.Rule) bool { return rule.Revision > c.newAfter }

// continuesWith reports whether the broker has kept running since the comparison, and no snapshot has replaced the catalog.
func (c *comparison) continuesWith(rules *fsm.Access) bool { return c.current() && c.source == rules }

func (c *comparison) report(found finding.Finding) { c.found = append(c.found, found) }

func (c *comparison) current() bool { return c != nil && !watch.Closed(c.run) }

// Findings returns the problems and warnings for lockstep status.
func (e *Enforcer) Findings() []finding.Finding {
	s := e.compared.Load()
	if !s.current() {
		return nil
	}
	return slices.Concat(e.unconfirmed(), s.found, e.lacking.Get())
}

// joinFirst joins the first maxNamed names, and counts the rest.
func joinFirst(names []string) string {
	slices.Sort(names)
	return words.List(names, maxNamed)
}
