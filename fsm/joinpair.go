package fsm

import (
	"maps"
	"slices"
)

// A Raft group with two voters stops when either is down, so it is less available than a group with one. A cluster with a single
// member therefore lets two nodes join at the same time. Both copy as learners, and each group's leader promotes them one right
// after the other. Any further node joins alone, which also limits the copies from the single broker to two.

// JoinPairLevel is the feature level from which two nodes may join a single member at the same time.
const JoinPairLevel = 12

// JoinsAfter returns the node whose joining or leaving must end before an awaited node may register, nil if there is none.
func (c *Catalog) JoinsAfter(id int32) *CatalogNode {
	if c.FeatureLevel >= JoinPairLevel && c.countNodes(NodeMember) == 1 && c.countNodes(NodeJoining) == 1 && c.countNodes(NodeLeaving) == 0 {
		return nil
	}
	return c.changingNode(id)
}

// joinTogether reports whether two nodes are joining at the same time. Each waits for the other, so either may be removed.
func (c *Catalog) joinTogether(a, b *CatalogNode) bool {
	return c.FeatureLevel >= JoinPairLevel && a.State == NodeJoining && b.State == NodeJoining
}

// ExpectedVoters returns the nodes that are to vote in a Raft group, by ascending id. An awaited node counts only if it may
// register now, so that a learner never waits for a node that in turn waits for the learner.
func (c *Catalog) ExpectedVoters(group uint32) []int32 {
	place := c.Placements[group]
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Nodes)), func(id int32) bool {
		n := c.Nodes[id]
		if n.State != NodeAwaited {
			return !n.BelongsInGroups() || !place.Includes(id)
		}

		hasSeat := place.Includes(id) || len(place.Nodes) < place.Factor
		return !hasSeat || c.JoinsAfter(id) != nil
	})
}

func (c *Catalog) countNodes(state NodeState) (count int) {
	for _, n := range c.Nodes {
		if n.State == state {
			count++
		}
	}
	return count
}
