package status

import (
	"maps"
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// One cause has many symptoms. For example, a dead node also leaves replicas incomplete and Raft groups without a leader. The JSON
// output has all findings. The text output shows the cause, and shows a symptom only if no cause explains it. For this reason causes
// are added first, each with a rule that recognizes its symptoms, and every later finding is matched against those rules when it is
// added.

// explains reports whether a finding follows from a cause.
type explains func(finding.Finding) bool

// addCause reports a finding from which others may follow. It has no message, because Problems lists its symptoms.
func (s *Cluster) addCause(f finding.Finding, follows explains) {
	s.Findings = slices.Insert(s.Findings, len(s.causes), s.explained(f))
	s.causes = append(s.causes, follows)
}

// addListedCause is like addCause, but also adds the cause's message to Problems or Warnings.
func (s *Cluster) addListedCause(f finding.Finding, follows explains) {
	s.addMessage(s.forRole(f))
	s.addCause(f, follows)
}

// add reports a finding, and its message for the readers of Problems and Warnings.
func (s *Cluster) add(f finding.Finding) {
	f = s.explained(f)
	s.Findings = append(s.Findings, f)
	s.addMessage(f)
}

// explained sets f.ExplainedBy if an earlier finding explains f. It raises that cause to the level of f, so that a mild cause cannot
// hide a problem from status --wait.
func (s *Cluster) explained(f finding.Finding) finding.Finding {
	f = s.forRole(f)
	for i := 0; i < len(s.Findings) && f.ExplainedBy == ""; i++ {
		earlier := &s.Findings[i]
		isCause := i < len(s.causes) && s.causes[i](f)
		repeats := isSymptom(f) && earlier.Kind == f.Kind && earlier.Node == f.Node // in another Raft group
		if earlier.ExplainedBy != "" || !isCause && !repeats {
			continue
		}

		f.ExplainedBy = earlier.Kind
		if f.Level.Compare(earlier.Level) < 0 {
			earlier.Level = f.Level
		}
	}
	return f
}

func (s *Cluster) forRole(f finding.Finding) finding.Finding {
	if s.node(f.Node).Witness {
		return f.OfWitness()
	}
	if len(s.Nodes) == 1 && !s.AskedIsOutside() {
		return f.OfOnlyNode()
	}
	return f
}

func (s *Cluster) addMessage(f finding.Finding) {
	message := f.String()
	if isSymptom(f) {
		message = f.What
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

// conclude decides health, and puts the worst finding first.
func (s *Cluster) conclude() {
	s.Healthy = len(s.Problems) == 0
	for i := range s.causes {
		if f := &s.Findings[i]; f.Level.BlocksMaintenance() && len(s.Problems) == len(s.Limits) {
			f.Level = finding.Warning // a cause alone never makes the cluster unhealthy
		}
	}

	s.causes = nil
	s.Findings = append([]finding.Finding{}, s.Findings...) // a list in JSON, also if it is empty
	slices.SortStableFunc(s.Findings, func(a, b finding.Finding) int { return a.Level.Compare(b.Level) })
}

// addAnnounced adds the findings that the nodes announce about themselves. If several nodes announce the same finding, it is shown
// once, with the list of those nodes.
func (s *Cluster) addAnnounced(announced map[int32]*announce.Announcement) {
	ids := slices.Sorted(maps.Keys(announced))
	findingsByNode := make(map[int32][]finding.Finding)
	for _, id := range ids {
		findingsByNode[id] = announced[id].Findings.All
	}

	for _, id := range ids {
		for _, f := range findingsByNode[id] {
			reporters := slices.DeleteFunc(slices.Clone(ids), func(other int32) bool { return !slices.Contains(findingsByNode[other], f) })
			own := f.At(id)
			own.What = "node " + itoa(id) + ": " + f.What
			if reporters[0] != id {
				own.ExplainedBy = f.Kind
			}

			s.add(own)
			if reporters[0] == id {
				s.Findings[len(s.Findings)-1].What = NodeList(reporters) + ": " + f.What
			}
		}
	}
}

// because appends a component's reason to a finding. If the reason includes a next step, that step replaces the finding's own.
func because(f finding.Finding, reason string) finding.Finding {
	cause, next := advice.Split(reason)
	f.What += ": " + cause
	if next != "" {
		f.Next = next
	}
	return f
}

// Shown returns the findings for the text output, the worst first. It omits those that another finding explains.
func (s *Cluster) Shown() []finding.Finding {
	return slices.DeleteFunc(slices.Clone(s.Findings), func(f finding.Finding) bool { return f.ExplainedBy != "" })
}

// FirstProblem returns why the cluster is not healthy, or "" if it is. ofNodesOnly omits the problems that only concern clients.
// Such a problem endangers no record, and fixing it may require a restart or another node.
func (s *Cluster) FirstProblem(ofNodesOnly bool) string {
	for _, f := range s.Shown() {
		if f.Level.BlocksMaintenance() || f.Level == finding.Clients && !ofNodesOnly {
			return f.What
		}
	}
	return ""
}

// has reports whether a finding is of one of the kinds.
func (s *Cluster) has(kinds ...finding.Kind) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return slices.Contains(kinds, f.Kind) })
}

func (s *Cluster) hasAt(node int32, kind finding.Kind) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Kind == kind && f.Node == node })
}
