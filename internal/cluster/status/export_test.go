package status

import "lockstep/internal/sys/finding"

// AddCauses derives the causes of a status whose facts a test has written.
func (s *Cluster) AddCauses() {
	s.addClusterCause()
	s.addCauses()
	s.levels = []finding.Level{finding.Problem} // of a symptom
	s.conclude()
}

// Add reports findings, as the components of a node do.
func (s *Cluster) Add(findings ...finding.Finding) {
	for _, f := range findings {
		s.add(f)
	}
	s.conclude()
}
