package status

import (
	"fmt"

	"lockstep/internal/replica/repair"
)

const (
	keysDiffer      = "the brokers differ in the last values of keys"
	keyConflictPage = "docs/operating/key-conflicts.md"
)

// keyConflicts returns one cause for each node that reports conflicts. Both sides of a conflict report it, and the side that
// lacks a record speaks for both.
func (s *Cluster) keyConflicts() (all []Cause) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Recovery == nil {
			continue
		}

		for _, c := range n.Recovery.Scrub.KeyConflicts {
			if c.Lacks || !s.reportsLack(c) {
				all = append(all, keyConflictCause(n.ID, c, n.Recovery.Scrub.KeyConflictCount))
				break
			}
		}
	}
	return all
}

// reportsLack reports whether the peer in a conflict has announced that it lacks a record of that partition.
func (s *Cluster) reportsLack(c repair.KeyConflict) bool {
	return s.nodesWhere(func(n *Node) bool {
		return n.ID == c.Node && n.Recovery != nil && n.Recovery.Scrub.LacksKeys(c.TP())
	}) != nil
}

func keyConflictCause(node int32, c repair.KeyConflict, partitions int) Cause {
	where := fmt.Sprintf("%s/%d", c.Topic, c.Partition)
	if partitions > 1 {
		where += fmt.Sprintf(" and %d more partitions", partitions-1)
	}
	what := fmt.Sprintf("%s of %s: %s", keysDiffer, where, c.Describe("node "+itoa(node), "node "+itoa(c.Node)))

	if c.PeerIsWrong {
		return Cause{LevelBad, what, fmt.Sprintf("node %d has the wrong replica, and repairs it unless its scrub is off or its release is older: %s", c.Node, keyConflictPage)}
	}
	return Cause{LevelBad, what, "the nodes cannot tell which is right, and keep both: keep all brokers' files, and decide by " + keyConflictPage}
}

func (s *Cluster) addKeyConflicts() {
	for _, c := range s.keyConflicts() {
		s.Problems = append(s.Problems, c.What+"; "+c.Next)
	}
}
