package controller

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

// ownTopicsWarnings warns of topics in which a node's broker may have unreplicated records: topics not yet adopted by the
// cluster, or written to directly. They do not block a removal, because the machine may be gone.
func (c *Controller) ownTopicsWarnings(id int32) (warnings []string) {
	if len(c.node.WithBroker([]int32{id})) == 0 {
		return nil
	}
	var waiting, aside []string
	c.node.Catalog().Read(func(g *fsm.Group) { waiting = g.Catalog.Adoption.Waiting }) // their broker is not recorded
	if a := c.view.LastKnown(id); a != nil {
		for i := range a.Groups {
			for _, p := range a.Groups[i].Offline {
				if repair.CauseOf(p.Reason) == repair.CauseForeign {
					aside = append(aside, p.Topic)
				}
			}
		}
	}
	warn := func(what string, topics []string) {
		if len(topics) > 0 {
			warnings = append(warnings, fmt.Sprintf("the broker of node %d may have the only copy of %s: %s; move its data aside, and do not delete it", id, what, someNames(topics)))
		}
	}
	warn("topics that wait for adoption", waiting)
	warn("records that were set aside, or that another program wrote", slices.Compact(slices.Sorted(slices.Values(aside))))
	return warnings
}

// someNames lists the first names, and counts the others.
func someNames(names []string) string {
	const most = 20
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
