package status

import "slices"

// addLimit reports a limit that is refusing clients.
func (s *Cluster) addLimit(problem string) {
	s.Problems = append(s.Problems, problem)
	s.Limits = append(s.Limits, problem)
}

// FirstProblem says why the cluster is not healthy, "" if it is. ignoreLimits leaves out the limits that refuse clients: they
// endanger no record, and it may take a restart or another node to lift them.
func (s *Cluster) FirstProblem(ignoreLimits bool) string {
	if s.Healthy {
		return ""
	}
	if len(s.Problems) == 0 {
		return "not healthy"
	}

	for _, p := range s.Problems {
		if !ignoreLimits || !slices.Contains(s.Limits, p) {
			return p
		}
	}
	return ""
}
