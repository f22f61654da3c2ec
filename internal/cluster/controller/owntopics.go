package controller

import (
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/sys/words"
)

// checkOwnRecords refuses to give up a running node that has the only copy of some records, because they can still be replicated.
func (c *Controller) checkOwnRecords(ctx context.Context, id int32) error {
	a := c.view.Announcements()[id]
	if a == nil {
		return nil
	}
	if r := a.Recovery; r != nil && r.Saved+r.Unsaved > 0 {
		return fmt.Errorf("node %d has %d records that no other node has: produce or discard them as in "+
			"docs/operating/saved-records.md, or stop that node to go on without them", id, r.Saved+r.Unsaved)
	}

	var waiting []string
	c.node.Catalog().Read(func(g *fsm.Group) { waiting = g.Catalog.Adoption.Waiting })
	if len(waiting) == 0 {
		return nil
	}
	if topics := c.cfg.UnadoptedOnlyAt(ctx, id); len(topics) > 0 {
		return fmt.Errorf("the broker of node %d has the only copy of topics that wait for adoption: %s; run lockstep adopt, "+
			"or stop that node to go on without them", id, words.List(topics, maxNamed))
	}
	return nil
}

// ownTopicsWarnings warns of topics in which a node's broker may have unreplicated records: topics not yet adopted by the
// cluster, or written to directly. They do not block the removal of a node that is down, because its machine may be gone.
func (c *Controller) ownTopicsWarnings(id int32) (warnings []string) {
	if len(c.node.WithBroker([]int32{id})) == 0 {
		return nil
	}
	var waiting, aside []string
	c.node.Catalog().Read(func(g *fsm.Group) { waiting = g.Catalog.Adoption.Waiting }) // their broker is not recorded
	if a := c.view.LastKnown(id); a != nil {
		for i := range a.Groups {
			for topic := range a.Groups[i].Table.Foreign {
				aside = append(aside, c.topicName(&a.Groups[i], topic))
			}
		}
	}
	warn := func(what string, topics []string) {
		if len(topics) > 0 {
			warnings = append(warnings, fmt.Sprintf("the broker of node %d may have the only copy of %s: %s; move its data aside, and do not delete it", id, what, words.List(topics, maxNamed)))
		}
	}
	warn("topics that wait for adoption", waiting)
	warn("records that were set aside, or that another program wrote", slices.Compact(slices.Sorted(slices.Values(aside))))
	return warnings
}

// maxNamed is how many topics a message names.
const maxNamed = 20
