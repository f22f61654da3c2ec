package controller

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/cluster/monitor"
)

// keyConflict names a partition whose brokers differ in last values, "" if there is none. Until that is decided, any broker may
// be the only one that is right.
func keyConflict(announced map[int32]*monitor.Announcement) string {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if r := announced[id].Recovery; r != nil && len(r.Scrub.KeyConflicts) > 0 {
			c := r.Scrub.KeyConflicts[0]
			return fmt.Sprintf("the brokers of nodes %d and %d differ in the last values of keys of %s/%d", id, c.Node, c.Topic, c.Partition)
		}
	}
	return ""
}

// keyConflictWarnings are for an operator who removes or replaces a node.
func keyConflictWarnings(announced map[int32]*monitor.Announcement) []string {
	why := keyConflict(announced)
	if why == "" {
		return nil
	}
	return []string{why + ": keep this node's broker's data, which may be the only right copy, and see docs/operating/key-conflicts.md"}
}
