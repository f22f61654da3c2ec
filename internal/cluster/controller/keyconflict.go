package controller

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/cluster/announce"
)

// keyConflict describes a compacted partition whose replicas disagree on the latest values of some keys, or returns "". Until the
// conflict is resolved, any broker may hold the only correct replica.
func keyConflict(announced map[int32]*announce.Announcement) string {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if r := announced[id].Recovery; r != nil && len(r.Scrub.KeyConflicts) > 0 {
			c := r.Scrub.KeyConflicts[0]
			return fmt.Sprintf("the brokers of nodes %d and %d differ in the last values of keys of %s/%d", id, c.Node, c.Topic, c.Partition)
		}
	}
	return ""
}

// keyConflictWarnings are for an operator who removes or replaces a node.
func keyConflictWarnings(announced map[int32]*announce.Announcement) []string {
	why := keyConflict(announced)
	if why == "" {
		return nil
	}
	return []string{why + ": keep this node's broker's data, which may be the only right copy, and see docs/operating/quarantine.md#key-conflicts"}
}
