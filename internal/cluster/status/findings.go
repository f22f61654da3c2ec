package status

import (
	"cmp"
	"slices"

	"lockstep/internal/sys/finding"
)

// noted is a finding while a status is made.
type noted struct {
	finding.Finding
	own bool // Node says this of itself, and What lacks its name
}

// add reports a finding, and its message for the readers of Problems and Warnings.
func (s *Cluster) add(f finding.Finding) {
	s.noted = append(s.noted, noted{Finding: f})
	s.addMessage("", f)
}

// addOwn is add for what a node says of itself.
func (s *Cluster) addOwn(node int32, f finding.Finding) {
	s.noted = append(s.noted, noted{f.At(node), true})
	s.addMessage("node "+itoa(node)+": ", f)
}

func (s *Cluster) addMessage(prefix string, f finding.Finding) {
	message := prefix + f.String()
	if isSymptom(f.Kind) {
		message = prefix + f.What
	}

	switch f.Level {
	case finding.Warning:
		s.Warnings = append(s.Warnings, message)
	case finding.Clients:
		s.Problems = append(s.Problems, message)
		s.Limits = append(s.Limits, message)
	default:
		s.Problems = append(s.Problems, message)
	}
}

// conclude sets Findings: what was added, and its causes, the worst first.
func (s *Cluster) conclude() {
	s.Findings = withNodeNames(s.noted)
	s.noted = nil

	causes := s.causes()
	if !slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Level.HoldsMaintenance() }) {
		for i := range causes {
			causes[i].Level = finding.Warning // a cause explains, and decides nothing
		}
	}

	s.Findings = append(causes, s.Findings...)
	if s.Findings == nil {
		s.Findings = []finding.Finding{} // only an older node sends no list
	}

	s.explainSymptoms(len(causes))
	slices.SortStableFunc(s.Findings, func(a, b finding.Finding) int { return a.Level.Compare(b.Level) })
}

// withNodeNames names the nodes in what they say of themselves. Of several that say the same, the first speaks for all.
func withNodeNames(all []noted) (named []finding.Finding) {
	anonymous := func(n noted) finding.Finding { return n.At(0) }
	sayers := make(map[finding.Finding][]int32)
	for _, n := range all {
		if n.own && !slices.Contains(sayers[anonymous(n)], n.Node) {
			sayers[anonymous(n)] = append(sayers[anonymous(n)], n.Node)
		}
	}

	for _, n := range all {
		f := n.Finding
		switch nodes := sayers[anonymous(n)]; {
		case !n.own:
		case nodes[0] == f.Node:
			f.What = NodeList(nodes) + ": " + f.What
		default:
			f.What = NodeList([]int32{f.Node}) + ": " + f.What
			f.ExplainedBy = f.Kind
		}
		named = append(named, f)
	}
	return named
}

// withFindings returns s, or for the status of an older node a copy whose findings are read from its messages.
func (s *Cluster) withFindings() *Cluster {
	if s.Findings != nil {
		return s
	}

	read := *s
	read.noted = nil
	for _, message := range s.Problems {
		level := finding.Problem
		if slices.Contains(s.Limits, message) {
			level = finding.Clients
		}
		read.noted = append(read.noted, s.olderFinding(message, level))
	}
	for _, message := range s.Warnings {
		read.noted = append(read.noted, s.olderFinding(message, finding.Warning))
	}
	if !s.Healthy && len(s.Problems) == 0 {
		read.noted = append(read.noted, noted{Finding: finding.New(finding.Other, "not healthy")})
	}

	read.conclude()
	return &read
}

func (s *Cluster) olderFinding(message string, level finding.Level) noted {
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Problem != "" && message == "node "+itoa(n.ID)+": "+n.Problem {
			return noted{Finding: n.problemFinding()}
		}
	}

	f, own := finding.OfOlderStatus(message, level)
	return noted{f, own}
}

// Shown returns the findings that people are shown, the worst first: none that another one explains.
func (s *Cluster) Shown() []finding.Finding {
	return slices.DeleteFunc(slices.Clone(s.withFindings().Findings), func(f finding.Finding) bool { return f.ExplainedBy != "" })
}

// FirstProblem says why the cluster is not healthy, "" if it is. ofNodesOnly leaves out what only concerns clients: that
// endangers no record, and it may take a restart or another node to end it.
func (s *Cluster) FirstProblem(ofNodesOnly bool) string {
	for _, f := range s.Shown() {
		if f.Level.HoldsMaintenance() || f.Level == finding.Clients && !ofNodesOnly {
			return f.What
		}
	}
	return ""
}

// has reports whether a finding is of one of the kinds. s must have its Findings.
func (s *Cluster) has(kinds ...finding.Kind) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return slices.Contains(kinds, f.Kind) })
}

func (s *Cluster) hasAt(node int32, kind finding.Kind) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Kind == kind && f.Node == node })
}

// problemKind is the kind of n.Problem, "" if there is none.
func (n *Node) problemKind() finding.Kind {
	return cmp.Or(n.ProblemKind, finding.OfOlderProblem(n.Problem))
}

// problemFinding reports n.Problem. Unless there are two clusters, a cause says it better.
func (n *Node) problemFinding() finding.Finding {
	kind := finding.NodeUnavailable
	if n.inOtherCluster() {
		kind = finding.TwoClusters
	}
	return finding.New(kind, "node %d: %s", n.ID, n.Problem).At(n.ID)
}
