package status

import (
	"slices"
	"time"

	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/finding"
)

// loneRefusalAfter is longer than a single refusing replica takes to be quarantined, which then is the finding.
const loneRefusalAfter = 30 * time.Second

// addRefusedCause reports one batch that brokers refuse, and that is never truncated.
func (s *Cluster) addRefusedCause() {
	var first *apply.PartitionStatus
	var nodes []int32
	for i := range s.Nodes {
		for _, m := range s.replicasOf(&s.Nodes[i]) {
			for _, p := range m.Offline {
				if p.BatchKept && (first == nil || first.TopicID == p.TopicID && first.Partition == p.Partition) {
					first = &p
					nodes = append(nodes, s.Nodes[i].ID)
				}
			}
		}
	}
	if first == nil || len(nodes) == 1 && s.NotReady == 0 && time.Since(first.Since) < loneRefusalAfter {
		return
	}

	f := finding.New(finding.BatchRefused, "a batch of %s/%d may have been acknowledged, and is kept in the Raft logs, but on %s %s",
		first.Topic, first.Partition, NodeList(nodes), first.Reason)
	s.addCause(f, func(later finding.Finding) bool {
		return slices.ContainsFunc(nodes, func(id int32) bool { return ofNode(id)(later) })
	})
}
