package status

import (
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// causes derives what is wrong from the fields that the JSON has, so it also works for the status of an older node.
func (s *Cluster) causes() []finding.Finding {
	if s.has(finding.TwoClusters) {
		return nil
	}

	all := slices.Concat(s.majorityCauses(), s.diskCauses())
	for i := range s.Nodes {
		all = append(all, s.nodeCauses(&s.Nodes[i])...)
	}
	all = append(all, s.lastReplicaCauses()...)

	brokers := s.nodesWhere(func(n *Node) bool { return !n.Witness })
	if len(brokers) == 1 && !s.AskedIsOutside() && !s.has(finding.SingleBroker) {
		all = append(all, finding.New(finding.SingleBroker, "the cluster has a single broker"))
	}
	return all
}

// majorityCauses says why a majority is missing, if one is.
func (s *Cluster) majorityCauses() []finding.Finding {
	missing := s.nodesWhere(func(n *Node) bool {
		return n.Membership != string(fsm.NodeAwaited) && (!n.Alive || n.isOutside())
	})
	if s.Counted().Tolerates >= 0 || missing == nil || s.AskedIsOutside() {
		return nil
	}

	// A recovery beside nodes that still run would make a second cluster.
	if running := s.nodesWhere(func(n *Node) bool { return n.absence().rejected() }); running != nil {
		return one(finding.New(finding.NoMajority, "node %d has no majority, because its handshake with %s fails", s.NodeID, NodeList(running)).
			WithNext("run lockstep status on the other machines: if they have a majority, the fault is on node %d", s.NodeID).
			WithPage(troubleshooting))
	}

	if s.Counted().AnyMajority {
		return one(finding.New(finding.NoMajority, "some Raft groups have no majority without %s", NodeList(missing)).
			WithNext("bring back what is missing, and keep its disks").
			WithPage(troubleshooting))
	}

	return one(finding.New(finding.NoMajority, "the majority is lost: node %d misses %s", s.NodeID, NodeList(missing)))
}

func one(f finding.Finding) []finding.Finding { return []finding.Finding{f} }

func (s *Cluster) diskCauses() []finding.Finding {
	i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.diskIsFull() })
	if i < 0 {
		return nil
	}

	first := &s.Nodes[i]
	full := s.nodesWhere((*Node).diskIsFull)
	what := "the disk of " + NodeList(full) + " is full"
	if len(full) > 1 {
		what = "the disks of " + NodeList(full) + " are full"
	}
	if s.has(finding.CopiesWait) {
		what += ", so a copy waits"
	}

	figures := fmt.Sprintf("node %d has %s free, and disk.reserve is %s", first.ID, first.DiskFree(), progress.Bytes(first.Disk.Reserve))
	return one(finding.New(finding.DiskFull, "%s: %s%s", what, figures, largest(first.Disk)).At(first.ID))
}

func (n *Node) diskIsFull() bool {
	if n.Disk == nil {
		return false
	}
	return n.Disk.Low || n.Disk.CopiesWait && (n.copies() || n.Restore != nil)
}

// lacksLastReplica reports whether a partition is known to have no complete replica on a running broker.
func (s *Cluster) lacksLastReplica() bool {
	return s.whyUncounted() == "" && len(s.Safety.Partitions) > 0 && len(s.Safety.Partitions[0].Complete) == 0
}

func (s *Cluster) lastReplicaCauses() []finding.Finding {
	if !s.lacksLastReplica() {
		return nil
	}
	return one(finding.New(finding.NoCompleteReplica, "no running broker is known to have all of %s", s.Safety.Partitions[0].Name()))
}
