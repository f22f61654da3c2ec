package status

import (
	"slices"
	"time"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// staleReportAfter is the age of a node's last announcement at which two in a row have been missed. The summary treats the report as
// stale from then on. The health check waits until the announcement expires, so that it does not flap under load.
const staleReportAfter = 600 * time.Millisecond

// StalePeers returns the nodes that still count as up, but only because of a report that may no longer be true.
func (s *Cluster) StalePeers() []int32 { return s.nodesWhere(s.hasStaleReport) }

func (s *Cluster) hasStaleReport(n *Node) bool {
	if !n.Alive || n.ID == s.NodeID || n.State == NodeStopping {
		return false
	}

	// A node can return with an empty data_dir before its previous report has expired. Only that stale report puts it in a Raft
	// group.
	inGroup := func(m *Replica) bool { return m.Role == "leader" || m.Role == "follower" }
	superseded := n.MustBeReplaced() && slices.ContainsFunc(s.replicasOf(n), inGroup) && s.Safety.UnderReplicated == 0
	return superseded || n.Silent > staleReportAfter
}

// unlessStale turns a good verdict into unknown if it depends on stale reports. A bad verdict is kept.
func (s *Cluster) unlessStale(a Answer) Answer {
	silent := s.StalePeers()
	if silent == nil || a.Level == LevelBad || a.Verdict == atRisk || a.Verdict == unknown {
		return a
	}
	return Answer{LevelWarn, unknown, "there is no current report from " + NodeList(silent)}
}

// MustBeReplaced reports whether a node runs with a data_dir that the cluster does not accept.
func (n *Node) MustBeReplaced() bool { return n.ProblemKind == finding.WrongDataDir }

// isHidden reports whether the asked node cannot tell if n is running, because members send no announcements to a node that does not
// take part in the cluster.
func (s *Cluster) isHidden(n *Node) bool {
	return !n.Alive && s.AskedIsOutside() && n.absence().Fault == ""
}

// StateOf returns n.StateText, unless the asked node has no current information about n.
func (s *Cluster) StateOf(n *Node) string {
	switch {
	case n.isOutside():
	case s.isHidden(n):
		return "not known to node " + itoa(s.NodeID)
	case s.hasStaleReport(n):
		return "silent for " + progress.Seconds(n.Silent.Seconds())
	}
	return n.StateText()
}
