package status

import (
	"slices"
	"time"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// silentAfter is the age at which two announcements in a row are missing. Health waits until the last one expires, so that it
// does not flap under load. The summary does not.
const silentAfter = 600 * time.Millisecond

// SilentPeers returns the nodes that are still counted, from a report that may no longer be true.
func (s *Cluster) SilentPeers() []int32 { return s.nodesWhere(s.isSilent) }

func (s *Cluster) isSilent(n *Node) bool {
	if !n.Alive || n.ID == s.NodeID || n.State == NodeStopping {
		return false
	}

	// A node can return with an empty data_dir before its former report has expired. Only that report has it in a Raft group.
	inGroup := func(m *Replica) bool { return m.Role == "leader" || m.Role == "follower" }
	superseded := n.MustBeReplaced() && slices.ContainsFunc(s.replicasOf(n), inGroup) && s.Safety != nil && s.Safety.UnderReplicated == 0
	return superseded || n.Silent > silentAfter
}

// unlessSilent withdraws good news that rests on old reports. Bad news stands.
func (s *Cluster) unlessSilent(a Answer) Answer {
	silent := s.SilentPeers()
	if silent == nil || a.Level == LevelBad || a.Verdict == atRisk || a.Verdict == unknown {
		return a
	}
	return Answer{LevelWarn, unknown, "there is no current report from " + NodeList(silent)}
}

// MustBeReplaced reports whether a node runs with a data_dir that the cluster does not accept.
func (n *Node) MustBeReplaced() bool { return n.problemKind() == finding.WrongDataDir }

// isHidden reports whether the asked node cannot tell if n runs. Members send no announcements to an outsider.
func (s *Cluster) isHidden(n *Node) bool {
	return !n.Alive && s.AskedIsOutside() && n.absence().Fault == ""
}

// StateOf is n.StateText, unless the asked node has no current knowledge of n.
func (s *Cluster) StateOf(n *Node) string {
	switch {
	case n.isOutside():
	case s.isHidden(n):
		return "not known to node " + itoa(s.NodeID)
	case s.isSilent(n):
		return "silent for " + progress.Seconds(n.Silent.Seconds())
	}
	return n.StateText()
}
