package status

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// addAuthorizers reports the brokers that have no authorizer, although the cluster requires one or another broker has one.
func (s *Cluster) addAuthorizers(state fsm.Authorizer, brokers announce.BrokerAuthorizers) {
	s.Authorizer = state
	switch state {
	case fsm.AuthorizerAdding:
		s.add(finding.New(finding.AuthorizerChanging, "an authorizer is being added").
			WithNext("set authorizer.class.name on every broker, one at a time"))
	case fsm.AuthorizerRemoving:
		s.add(finding.New(finding.AuthorizerChanging, "the authorizer is being removed, so clients may do everything through a broker without it").
			WithNext("if that was not planned, run lockstep authorizer add; otherwise finish the removal on every broker"))
	default:
	}

	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Broker.MissingAuthorizer = slices.Contains(brokers.Without, n.ID) && (state == fsm.AuthorizerRequired || len(brokers.With) > 0)
		if n.Broker.MissingAuthorizer {
			s.addMissingAuthorizer(n.ID, brokers.With)
		}
	}
}

func (s *Cluster) addMissingAuthorizer(id int32, with []int32) {
	if s.Authorizer == fsm.AuthorizerRequired {
		s.add(finding.New(finding.AuthorizerMissing, "node %d serves no client, because the cluster requires an authorizer and its broker has none", id).At(id))
		return
	}

	open := finding.New(finding.AuthorizerMissing, "clients may do everything through node %d, because its broker has no authorizer, although the broker of node %d has one",
		id, with[0]).At(id)
	switch {
	case s.Authorizer == fsm.AuthorizerRemoving:
		open.ExplainedBy = finding.AuthorizerChanging
		s.add(open.As(finding.Warning).WithNext("finish the removal of the authorizer, or go back with lockstep authorizer add"))
	case s.Authorizer.Changing(): // a problem would stop the rolling restart
		s.add(open.As(finding.Warning))
	default:
		s.add(open)
	}
}

// RefusesClients reports whether a node refuses all clients because its broker has no authorizer.
func (s *Cluster) RefusesClients(n *Node) bool {
	return n.Broker.MissingAuthorizer && s.Authorizer == fsm.AuthorizerRequired
}
