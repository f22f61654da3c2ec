package status

import "lockstep/internal/sys/finding"

// unlessFilesAreMissing advises against a recovery while running nodes still have their deleted or moved files open. The data of
// those nodes looks permanently lost, but a recovery would drop the records that only they have.
func (s *Cluster) unlessFilesAreMissing(noMajority finding.Finding) finding.Finding {
	holding := s.nodesWhere(func(n *Node) bool { return n.ProblemKind.IsAboutMissingFiles() })
	if holding == nil {
		return noMajority
	}
	return noMajority.WithNext("take the steps below for %s, which lose nothing; a recovery is not needed, and could lose records", NodeList(holding)).
		WithPage("docs/operating/deleted-data-dir.md")
}
