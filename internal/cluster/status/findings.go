package status

import (
	"maps"
	"slices"

	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// One cause has many symptoms: a dead node also lacks replicas, and leaves Raft groups without a leader. Scripts get all of them.
// People get the cause, and a symptom only if nothing explains it. So causes are added first, each with the rule that says what
// follows from it, and every later finding is matched against those rules when it is added.

// explains reports whether a finding follows from a cause.
type explains func(finding.Finding) bool

// addCause reports a finding from which others may follow. It has no message, because Problems lists its symptoms.
func (s *Cluster) addCause(f finding.Finding, follows explains) {
	s.Findings = slices.Insert(s.Findings, len(s.causes), s.explained(f))
	s.causes = append(s.causes, follows)
}

// addListedCause is addCause for a cause that Problems or Warnings lists too.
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

// explained sets ExplainedBy, and raises the cause to the level of f: a mild cause must not hide a problem from status --wait.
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
		if f := &s.Findings[i]; f.Level.HoldsMaintenance() && len(s.Problems) == len(s.Limits) {
			f.Level = finding.Warning // a cause explains, and decides nothing
		}
	}

	s.causes = nil
	s.Findings = append([]finding.Finding{}, s.Findings...) // only an older node sends no list
	slices.SortStableFunc(s.Findings, func(a, b finding.Finding) int { return a.Level.Compare(b.Level) })
}

// addAnnounced adds what the nodes say of themselves. Of several that say the same, the first speaks for all.
func (s *Cluster) addAnnounced(announced map[int32]*monitor.Announcement) {
	ids := slices.Sorted(maps.Keys(announced))
	said := make(map[int32][]finding.Finding)
	for _, id := range ids {
		said[id] = announced[id].Findings.Values()
	}

	for _, id := range ids {
		for _, f := range said[id] {
			sayers := slices.DeleteFunc(slices.Clone(ids), func(other int32) bool { return !slices.Contains(said[other], f) })
			own := f.At(id)
			own.What = "node " + itoa(id) + ": " + f.What
			if sayers[0] != id {
				own.ExplainedBy = f.Kind
			}

			s.add(own)
			if sayers[0] == id {
				s.Findings[len(s.Findings)-1].What = NodeList(sayers) + ": " + f.What
			}
		}
	}
}

// because appends a component's reason to a finding. A next step in the reason takes the place of the finding's.
func because(f finding.Finding, reason string) finding.Finding {
	cause, next := advice.Split(reason)
	f.What += ": " + cause
	if next != "" {
		f.Next = next
	}
	return f
}

// withFindings returns s, or for the status of release 1.1.0 or earlier a copy with a finding for each message.
func (s *Cluster) withFindings() *Cluster {
	if s.Findings != nil {
		return s
	}

	all := finding.OfOlderStatus(s.Problems, s.Limits, s.Warnings)
	if !s.Healthy && len(s.Problems) == 0 {
		all = append(all, finding.New(finding.Other, "not healthy"))
	}

	read := *s
	read.Problems, read.Limits, read.Warnings = nil, nil, nil
	for _, f := range all {
		if f.Kind == finding.TwoClusters {
			read.addTwoClusters(f)
		}
	}
	if !read.AskedIsOutside() { // a message says that
		read.addClusterCause()
	}
	for _, f := range all {
		if f.Kind != finding.TwoClusters && !isSymptom(f) {
			read.addListedCause(f, func(later finding.Finding) bool { return f.Level.HoldsMaintenance() && ofNode(f.Node)(later) })
		}
	}
	for _, f := range all {
		if isSymptom(f) {
			read.add(f)
		}
	}
	read.conclude()
	return &read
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

// has reports whether a finding is of one of the kinds.
func (s *Cluster) has(kinds ...finding.Kind) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return slices.Contains(kinds, f.Kind) })
}

func (s *Cluster) hasAt(node int32, kind finding.Kind) bool {
	return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Kind == kind && f.Node == node })
}
