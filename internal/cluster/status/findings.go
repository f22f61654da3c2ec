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

// addCause reports a finding from which others may follow. Its symptoms decide health, and the cause itself does not.
func (s *Cluster) addCause(f finding.Finding, follows explains) {
	s.Findings = slices.Insert(s.Findings, len(s.causes), s.explained(f))
	s.causes = append(s.causes, follows)
}

// addDecisiveCause is like addCause, for a cause that affects health even if it has no symptom.
func (s *Cluster) addDecisiveCause(f finding.Finding, follows explains) {
	s.levels = append(s.levels, f.Level)
	s.addCause(f, follows)
}

// add reports a finding that affects health.
func (s *Cluster) add(f finding.Finding) {
	f = s.explained(f)
	s.Findings = append(s.Findings, f)
	s.levels = append(s.levels, f.Level)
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

// conclude decides health, and puts the worst finding first.
func (s *Cluster) conclude() {
	s.Healthy = !slices.ContainsFunc(s.levels, func(l finding.Level) bool { return l != finding.Warning })
	blocked := slices.ContainsFunc(s.levels, finding.Level.BlocksMaintenance)
	for i := range s.causes {
		if f := &s.Findings[i]; f.Level.BlocksMaintenance() && !blocked {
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
			own.What = NodeList(reporters) + ": " + f.What
			if reporters[0] != id {
				own.What = "node " + itoa(id) + ": " + f.What
				own.ExplainedBy = f.Kind
			}
			s.add(own)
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

// Problems returns the texts of all findings that are not warnings.
func (s *Cluster) Problems() []string { return s.texts(false) }

// Warnings returns the texts of all warnings.
func (s *Cluster) Warnings() []string { return s.texts(true) }

// texts leaves out the next step of a symptom, because its cause has a better one.
func (s *Cluster) texts(ofWarnings bool) (all []string) {
	for _, f := range s.Findings {
		switch {
		case (f.Level == finding.Warning) != ofWarnings:
		case isSymptom(f):
			all = append(all, f.What)
		default:
			all = append(all, f.String())
		}
	}
	return all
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
