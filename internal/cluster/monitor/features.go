package monitor

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// featureLevelTimeout bounds the wait until the catalog has a feature level that all members announce.
const featureLevelTimeout = 5 * time.Second

// AwaitFeatureLevel says whether every member knows a feature level. If all have announced it,
// it waits until the catalog has the level.
func (c *Monitor) AwaitFeatureLevel(ctx context.Context, level int) bool {
	ctx, cancel := context.WithTimeout(ctx, featureLevelTimeout)
	defer cancel()
	for {
		_, changed := c.node.Catalog().CatalogChanged().Changed()
		if c.node.FeatureLevel() >= level {
			return true
		}
		_, nodes := c.node.CatalogNodes()
		announced := c.Announcements()
		if known, _ := CommonFeatureLevel(c.node, nodes, announced); known < level {
			return false
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// CommonFeatureLevel returns the newest feature level that every member's build knows, and why
// it is not the newest of all. A node that is away may come back with an older build. An
// awaited node is no member yet. Nor is a founder that has never been up: if its build turns out
// to be older, it stops at the entry that raised the level.
func CommonFeatureLevel(n *raftnode.Node, nodes map[int32]*fsm.CatalogNode, announced map[int32]*Announcement) (level int, why string) {
	level = fsm.FeatureLevel
	for _, id := range n.ListedNodes(nodes) {
		a, known := announced[id], nodes[id]
		switch {
		case known != nil && known.State == fsm.NodeAwaited:
		case a == nil && known == nil && !n.HasMet(id):
		case a == nil:
			return 0, "node " + itoa(id) + " is down, and its build is not known"
		case a.Stopping:
			return 0, "node " + itoa(id) + " is stopping, and may come back with an older build"
		case a.FeatureLevel < level:
			level, why = a.FeatureLevel, "node "+itoa(id)+" runs an older build: "+a.Version
		}
	}
	return level, why
}

// MajorityCoordinates says whether a majority of the members is up, and every node that is up knows
// fsm.CoordinatorLevel. A node that comes back with an older build would then stop, and the cluster
// would be no worse off than without it.
func MajorityCoordinates(n *raftnode.Node, announced map[int32]*Announcement) bool {
	for _, a := range announced {
		if a.FeatureLevel < fsm.CoordinatorLevel {
			return false
		}
	}
	voters, up := n.Catalog().Voters(), 0
	for _, id := range voters {
		if a := announced[id]; a != nil && !a.Stopping {
			up++
		}
	}
	return 2*up > len(voters)
}

// outdatedForTransactions returns what clients get as the error below fsm.TransactionLevel: the node that holds
// the level back. Without one it is about to rise, and clients shall try again.
func outdatedForTransactions(announced map[int32]*Announcement) string {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if a := announced[id]; a.FeatureLevel < fsm.TransactionLevel {
			return "node " + itoa(id) + " runs an older build: " + a.Version
		}
	}
	return ""
}

func itoa(n int32) string { return strconv.Itoa(int(n)) }
