package status

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
)

// addAuthorizers names the brokers that lack an authorizer which the cluster requires, or which another broker has.
func (s *Cluster) addAuthorizers(state fsm.Authorizer, brokers monitor.BrokerAuthorizers) {
	s.Authorizer = state
	switch state {
	case fsm.AuthorizerAdding:
		s.Warnings = append(s.Warnings, "an authorizer is being added: set authorizer.class.name on every broker, or go back with lockstep authorizer remove")
	case fsm.AuthorizerRemoving:
		s.Warnings = append(s.Warnings, "the authorizer is being removed: delete authorizer.class.name on every broker, or go back with lockstep authorizer add")
	default:
	}

	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Broker.LacksAuthorizer = slices.Contains(brokers.Without, n.ID) && (state == fsm.AuthorizerRequired || len(brokers.With) > 0)
		if n.Broker.LacksAuthorizer {
			s.addLackingBroker(n.ID, brokers.With)
		}
	}
}

func (s *Cluster) addLackingBroker(id int32, with []int32) {
	if s.Authorizer == fsm.AuthorizerRequired {
		s.Problems = append(s.Problems, "node "+itoa(id)+" serves no client, because the cluster requires an authorizer and its broker has none: "+
			"set authorizer.class.name there, and restart that broker; to turn authorization off, run lockstep authorizer remove")
		return
	}

	open := "clients may do everything through node " + itoa(id) + ", because its broker lacks the authorizer that the broker of node " + itoa(with[0]) + " has"
	const next = ": give every broker the same authorizer.class.name"
	switch {
	case s.Authorizer.Changing():
		s.Warnings = append(s.Warnings, open)
	case s.FeatureLevel < fsm.AuthorizerLevel: // a problem would stop the rolling upgrade
		s.Warnings = append(s.Warnings, open+next)
	default:
		s.Problems = append(s.Problems, open+next+"; to turn authorization on node by node, run lockstep authorizer add")
	}
}

// RefusesClients reports whether a node serves no client for lack of an authorizer.
func (s *Cluster) RefusesClients(n *Node) bool {
	return n.Broker.LacksAuthorizer && s.Authorizer == fsm.AuthorizerRequired
}
