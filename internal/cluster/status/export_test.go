package status

// AddCauses derives the causes of a status whose facts a test has written.
func (s *Cluster) AddCauses() {
	s.addClusterCause()
	s.addCauses()
	s.Problems = []string{"a symptom"}
	s.conclude()
}
