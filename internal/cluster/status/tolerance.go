package status

import (
	"slices"

	"lockstep/fsm"
)

// Tolerance says how many failures a cluster survives.
type Tolerance struct {
	Up int // nodes that are alive and have no problem
	// Spare is how many more nodes may fail before a group loses its majority or its last
	// broker. It is negative if one has lost its majority.
	Spare       int
	AnyMajority bool // at least one group has its majority
}

// Tolerance judges the cluster by the group with the fewest voters to spare.
func (s *Cluster) Tolerance() Tolerance {
	t := Tolerance{Spare: s.spareVoters(nil)} // the catalog's group has no placement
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

// spareBrokers returns how many brokers serve beyond the last one. A witness may keep the majority
// when that one is gone.
func (s *Cluster) spareBrokers() int {
	serving := 0
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Broker.State == "up" && n.Problem == "" && !n.Excused {
			serving++
		}
	}
	return max(serving-1, 0)
}

// spareVoters returns how many voters of a group are up beyond a majority. Without placed
// nodes, all that have finished joining count as voters.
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
