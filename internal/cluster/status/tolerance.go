package status

import (
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/finding"
)

// Tolerance says how many failures a cluster survives.
type Tolerance struct {
	Up          int  // nodes that are alive and have no problem
	Spare       int  // safety.Report.Tolerates
	AnyMajority bool // at least one group has its majority
}

// Tolerance returns the figures of the headline.
func (s *Cluster) Tolerance() Tolerance {
	counted := s.Safety
	t := Tolerance{Spare: counted.Tolerates, AnyMajority: counted.AnyMajority}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Alive && n.Problem == "" {
			t.Up++
		}
	}
	return t
}

// addSafety reports the replicas that s.Safety does not count. last has each node's newest announcement, however old.
func (s *Cluster) addSafety(c safety.Cluster, last map[int32]*announce.Announcement) {
	for i := range s.Nodes {
		if why := s.Safety.IncompleteReason(s.Nodes[i].ID); why != "" {
			s.add(finding.New(finding.ReplicaIncomplete, "node %d %s", s.Nodes[i].ID, why).At(s.Nodes[i].ID))
		}
	}

	s.OneCopy = safety.OneCopy(c, last)
	for _, why := range s.OneCopy {
		s.add(finding.New(finding.OneCopy, "one copy: %s", why))
	}
	for _, n := range c.Nodes {
		if n.Excused && len(s.OneCopy) == 0 {
			s.add(finding.New(finding.Excused, "node %d is excused, so its replicas do not count until its broker has everything again", n.ID).At(n.ID))
		}
	}

	if len(c.Nodes) == 2 && slices.ContainsFunc(c.Nodes, func(n safety.Node) bool { return n.Witness }) {
		s.OneCopy = []string{"there is only one broker, and the witness keeps no history"}
		s.add(finding.New(finding.SingleBroker, "one copy: %s", s.OneCopy[0]))
	}
}
