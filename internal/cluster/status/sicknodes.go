package status

import (
	"slices"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/sys/finding"
)

// addDegraded reports a degraded node: its disk is slow or stalls, or it keeps losing leadership.
func (s *Cluster) addDegraded(n *Node) {
	lag := func(f finding.Finding) bool {
		return f.Node == n.ID && (f.Kind == finding.Lagging || f.Kind == finding.ReplicaIncomplete) && s.lagsForItsDisk(n.ID)
	}
	if n.Sync != nil && n.Sync.Slow {
		s.addDecisiveCause(finding.New(finding.DiskSlow, "the disk of node %d is slow: a write to its data_dir takes %s", n.ID, n.Sync.Usual()).At(n.ID), lag)
	}
	if n.Sync != nil && n.Sync.StallSeconds > 0 {
		s.addDecisiveCause(finding.New(finding.DiskStalls, "the disk of node %d stalls: within the last minute a write to its data_dir took %s or more", n.ID, n.Sync.Stall()).At(n.ID), lag)
	}
	if n.Losses.KeepsFailing() {
		s.add(finding.New(finding.KeepsFailing, "node %d keeps failing: it has lost leadership %d times, and will not be given leadership for %s",
			n.ID, n.Losses.Count, n.Losses.Backoff()).At(n.ID))
	}
}

// lagsForItsDisk reports whether the disk of data_dir explains the lag of a node's broker. With a slow disk, entries reach the
// broker late, but the broker then stores them without delay.
func (s *Cluster) lagsForItsDisk(id int32) bool {
	n := s.node(id)
	if n.Sync == nil {
		return false
	}

	brokerLags := slices.ContainsFunc(s.replicasOf(n), func(m *Replica) bool { return m.Slow || m.LagSeconds > fitness.MaxCompleteLag.Seconds() })
	return n.Sync.JustStalled() || n.Sync.Slow && !brokerLags
}
