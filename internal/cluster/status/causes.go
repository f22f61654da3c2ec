package status

import (
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

var (
	symptomsOfANode = []finding.Kind{finding.NodeUnavailable, finding.NotFollowing, finding.Lagging, finding.ReplicaIncomplete, finding.Excused}
	symptomsOfAny   = []finding.Kind{finding.NoLeader, finding.PartitionsOffline, finding.OneCopy}
	symptomsOfDisks = []finding.Kind{finding.ProducersRefused, finding.CopiesWait, finding.DisksFilling}

	// Without a majority, every node also reports the work that it can no longer do.
	symptomsOfNoMajority = []finding.Kind{finding.ACLsUnconfirmed, finding.TransactionStuck, finding.QueueStuck, finding.TakingOver,
		finding.ProducersSlowed, finding.LogGrowing, finding.OldRelease}
)

func isSymptom(f finding.Finding) bool {
	return slices.Contains(symptomsOfANode, f.Kind) || slices.Contains(symptomsOfAny, f.Kind)
}

// ofNode returns a rule that explains the symptoms of one node, and the symptoms that belong to no particular node.
func ofNode(id int32) explains {
	return func(f finding.Finding) bool {
		return f.Node == id && slices.Contains(symptomsOfANode, f.Kind) || slices.Contains(symptomsOfAny, f.Kind)
	}
}

// addClusterCause reports a cause that makes the asked node's view of all other nodes unreliable: the node is not part of the
// cluster, or the majority is lost.
func (s *Cluster) addClusterCause() {
	anyMajority := s.Safety.AnyMajority
	all := func(f finding.Finding) bool {
		return isSymptom(f) || !anyMajority && f.Level != finding.Warning && slices.Contains(symptomsOfNoMajority, f.Kind)
	}
	missing := s.nodesWhere(func(n *Node) bool {
		return n.Membership != string(fsm.NodeAwaited) && (!n.Alive || n.isOutside())
	})

	switch {
	case s.has(finding.TwoClusters):
	case s.AskedIsOutside():
		s.addCause(s.AskedNode().problemCause().At(s.NodeID), all)
	case s.Safety.Tolerates < 0 && missing != nil:
		s.addCause(s.majorityCause(missing), all)
	}
}

func (s *Cluster) majorityCause(missing []int32) finding.Finding {
	if old := s.nodesWhere(func(n *Node) bool { return n.ProblemKind == finding.OldRelease }); old != nil {
		return s.node(old[0]).problemCause().At(old[0])
	}

	// Never advise a recovery while the missing nodes still run, because it would cause a split brain.
	if running := s.nodesWhere(func(n *Node) bool { return n.absence().Fault.Rejected() }); running != nil {
		return finding.New(finding.NoMajority, "node %d has no majority, because its handshake with %s fails", s.NodeID, NodeList(running)).
			WithNext("run lockstep status on the other machines: if they have a majority, the problem is on node %d", s.NodeID).
			WithPage(troubleshooting)
	}

	if s.Safety.AnyMajority {
		return finding.New(finding.NoMajority, "some Raft groups have no majority without %s", NodeList(missing)).
			WithNext("bring back the missing nodes, and keep their disks").
			WithPage(troubleshooting)
	}
	return s.unlessFilesAreMissing(finding.New(finding.NoMajority, "the majority is lost: node %d is missing %s", s.NodeID, NodeList(missing)))
}

// addCauses reports what is wrong with disks, nodes and replicas. It reports nothing in a split brain, because its advice assumes a
// single cluster.
func (s *Cluster) addCauses() {
	if s.has(finding.TwoClusters) {
		return
	}

	s.addDiskCause()
	s.addRefusedCause()
	for i := range s.Nodes {
		s.addNodeCause(&s.Nodes[i])
	}
	if s.hasNoCompleteReplica() && !s.allRefuseClients() {
		s.addCause(finding.New(finding.NoCompleteReplica, "no running broker is known to have all of %s%s", s.withoutCompleteReplica(), s.gapsInProgress()),
			isSymptom)
	}

	// If the cluster has one broker and a witness, addSafety reports the single broker.
	if len(s.Nodes) == 1 && !s.AskedIsOutside() {
		s.addCause(finding.New(finding.SingleBroker, "the cluster has a single broker"), func(finding.Finding) bool { return false })
	}
}

func (s *Cluster) addDiskCause() {
	full := s.nodesWhere((*Node).diskIsFull)
	if full == nil {
		return
	}

	what := "the disk of " + NodeList(full) + " is full"
	if len(full) > 1 {
		what = "the disks of " + NodeList(full) + " are full"
	}
	if s.nodesWhere(func(n *Node) bool { return n.diskHoldsUpCopy() }) != nil {
		what += ", so a copy waits"
	}

	first := s.node(full[0])
	figures := fmt.Sprintf("node %d has %s free, and disk.reserve is %s", first.ID, first.DiskFree(), progress.Bytes(first.Disk.Reserve))
	s.addCause(finding.New(finding.DiskFull, "%s: %s%s", what, figures, largest(first.Disk)).At(first.ID), func(f finding.Finding) bool {
		return slices.Contains(symptomsOfDisks, f.Kind) || slices.Contains(symptomsOfANode, f.Kind) && slices.Contains(full, f.Node)
	})
}

func (n *Node) diskIsFull() bool { return n.Disk != nil && n.Disk.Low || n.diskHoldsUpCopy() }

func (n *Node) diskHoldsUpCopy() bool {
	return n.Disk != nil && n.Disk.CopiesWait && (n.copies() || n.Restore != nil)
}

// hasNoCompleteReplica reports whether a partition is known to have no complete replica on a running broker.
func (s *Cluster) hasNoCompleteReplica() bool {
	return s.whyUncounted() == "" && len(s.Safety.Partitions) > 0 && len(s.Safety.Partitions[0].Complete) == 0
}

// allRefuseClients reports whether every broker counts as down only because of a new protection, which says nothing about its records.
func (s *Cluster) allRefuseClients() bool {
	return s.has(finding.ProtectionAdded) && len(s.nodesWhere(func(n *Node) bool { return !n.Witness && n.Broker.Fault != finding.ProtectionAdded })) == 0
}

// withoutCompleteReplica names the partitions that have no complete replica. They come first in a list that may be cut short.
func (s *Cluster) withoutCompleteReplica() string {
	listed := s.Safety.Partitions
	n := slices.IndexFunc(listed, func(p safety.UnderReplicated) bool { return len(p.Complete) > 0 })
	if n < 0 {
		n = len(listed)
	}

	switch {
	case n == len(listed) && n < s.Safety.UnderReplicated:
		return fmt.Sprintf("%d or more partitions, such as %s", n, listed[0].Name())
	case n > 1:
		return fmt.Sprintf("%d partitions, such as %s", n, listed[0].Name())
	}
	return listed[0].Name()
}
