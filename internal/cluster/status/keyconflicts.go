package status

import (
	"fmt"

	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
)

// addKeyConflicts adds one finding for each node that reports conflicts. Both nodes in a conflict announce it, so only the report of
// the node that is missing a record is used.
func (s *Cluster) addKeyConflicts() {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Recovery == nil {
			continue
		}

		for _, c := range n.Recovery.Scrub.KeyConflicts {
			if c.MissingLocally || !s.peerReportsMissingKey(c) {
				s.addDecisiveCause(keyConflict(n.ID, c, n.Recovery.Scrub.KeyConflictCount), isSymptom)
				break
			}
		}
	}
}

// peerReportsMissingKey reports whether the peer in a conflict has announced that it is missing a record of that partition.
func (s *Cluster) peerReportsMissingKey(c repair.KeyConflict) bool {
	return s.nodesWhere(func(n *Node) bool {
		return n.ID == c.Node && n.Recovery != nil && n.Recovery.Scrub.MayMissKeys(c.TP())
	}) != nil
}

func keyConflict(node int32, c repair.KeyConflict, partitions int) finding.Finding {
	where := fmt.Sprintf("%s/%d", c.Topic, c.Partition)
	if partitions > 1 {
		where += fmt.Sprintf(" and %d more partitions", partitions-1)
	}

	f := finding.New(finding.KeyConflict, "the brokers differ in the last values of keys of %s: %s", where, c.Describe("node "+itoa(node), "node "+itoa(c.Node))).At(node)
	if c.PeerIsWrong {
		return f.WithNext("wait: node %d has the wrong replica, and repairs it unless its scrub is off", c.Node)
	}
	return f
}
