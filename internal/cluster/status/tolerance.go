package status

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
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
	counted := s.Counted()
	t := Tolerance{Spare: counted.Tolerates, AnyMajority: counted.AnyMajority}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Alive && n.Problem == "" {
			t.Up++
		}
	}
	return t
}

// addSafety reports the replicas that s.Safety does not count. last has each node's newest announcement, however old.
func (s *Cluster) addSafety(c safety.Cluster, last map[int32]*monitor.Announcement) {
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

// Counted returns s.Safety. An older node does not send that field, so the replicas are then counted from the rest of its status.
// Such a status does not list the partitions, so none is reported as under-replicated.
func (s *Cluster) Counted() *safety.Report {
	if s.Safety != nil {
		return s.Safety
	}

	c := safety.Cluster{Announced: make(map[int32]*monitor.Announcement)}
	for _, g := range s.Groups {
		c.Groups = append(c.Groups, safety.Group{Placed: g.Placed})
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		c.Nodes = append(c.Nodes, safety.Node{ID: n.ID, State: fsm.NodeState(n.Membership), Witness: n.Witness, Excused: n.Excused})
		if n.Alive {
			c.Announced[n.ID] = s.announcementOf(n)
		}
	}
	return safety.Count(c)
}

// announcementOf reconstructs the parts of a node's announcement that safety.Count reads.
func (s *Cluster) announcementOf(n *Node) *monitor.Announcement {
	a := &monitor.Announcement{Node: n.ID, Stopping: n.State == NodeStopping, Broker: monitor.BrokerReport{Up: n.Broker.State == "up", Witness: n.Witness}}
	if n.Membership != string(fsm.NodeJoining) { // joining is always listed as a problem
		a.Problem = n.Problem
	}

	for _, g := range s.Groups {
		rep := monitor.GroupReport{Group: g.Group, Role: monitor.RoleAway}
		if i := slices.IndexFunc(g.Members, func(m Replica) bool { return m.Node == n.ID }); i >= 0 {
			m := &g.Members[i]
			rep.Role, rep.Leading = m.Role, g.Leader == n.ID
			rep.AppliedIndex, rep.BrokerIndex = m.Applied, m.Broker
			rep.LagReport, rep.Offline = m.LagReport, m.Offline
		}
		a.Groups = append(a.Groups, rep)
	}
	return a
}
