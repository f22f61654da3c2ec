package status

import (
	"slices"

	"lockstep/fsm"
)

// Tolerance says how many failures a cluster survives.
type Tolerance struct {
	Up int // nodes that are alive and have no problem
	// Spare is how many more nodes may fail before a Raft group loses its majority or its last broker. It is negative if a
	// group has already lost its majority.
	Spare       int
	AnyMajority bool // at least one group has its majority
}

// Tolerance judges the cluster by the group with the fewest voters to spare.
func (s *Cluster) Tolerance() Tolerance {
	t := Tolerance{Spare: s.spareVoters(nil)} // all members vote in the catalog's group
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Alive && n.Problem == "" {
			t.Up++
		}
	}
	for _, g := range s.Groups {
		spare := s.spareVoters(g.Placed)
		t.Spare, t.AnyMajority = min(t.Spare, spare), t.AnyMajority || spare >= 0
	}
	if slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Witness }) {
		t.Spare = min(t.Spare, s.spareBrokers())
	}
	return t
}

// spareBrokers returns the number of serving brokers minus one. With a witness (a voter without a broker), the majority can
// outlive the last broker.
func (s *Cluster) spareBrokers() int {
	serving := 0
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Broker.State == "up" && n.Problem == "" && !n.Excused {
			serving++
		}
	}
	return max(serving-1, 0)
}

// spareVoters returns how many more voters are up than a majority needs. If placed (the group's assigned nodes) is empty,
// every node that has finished joining counts as a voter.
func (s *Cluster) spareVoters(placed []int32) int {
	voters, up := 0, 0
	for i := range s.Nodes {
		n := &s.Nodes[i]
		joining := n.Membership == string(fsm.NodeJoining)
		votes := slices.Contains(placed, n.ID)
		if len(placed) == 0 {
			votes = !joining && n.Membership != string(fsm.NodeAwaited)
		}
		if !votes {
			continue
		}
		voters++
		if n.Alive && (n.Problem == "" || joining) { // joining is always listed as a problem
			up++
		}
	}
	return up - (voters/2 + 1)
}
