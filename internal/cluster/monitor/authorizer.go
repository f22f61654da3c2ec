package monitor

import (
	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
)

// Serves reports whether a node can serve clients from its broker.
func Serves(a *Announcement) bool { return a.Fitness().Is(fitness.Serves) }

// servesClients reports whether clients may be sent to the broker's node.
func (b BrokerReport) servesClients() bool { return b.Up && !b.MissingAuthorizer }

// ownBroker reports on the local broker, and compares it with what the catalog requires.
func (m *Monitor) ownBroker() BrokerReport {
	b := m.cfg.Broker()
	b.MissingAuthorizer = b.Authorizer != nil && !*b.Authorizer && m.node.Authorizer() == fsm.AuthorizerRequired
	return b
}

// BrokerAuthorizers groups the nodes by whether their broker has an authorizer.
type BrokerAuthorizers struct {
	With, Without []int32
	Unknown       []int32 // the node or its broker is down, or the broker does not say
}

// CompareAuthorizers classifies every node that has a broker, except those that have not joined yet.
func CompareAuthorizers(n *raftnode.Node, announced map[int32]*Announcement) (all BrokerAuthorizers) {
	_, nodes := n.CatalogNodes()
	for _, id := range n.WithBroker(n.ListedNodes(nodes)) {
		switch a := announced[id]; {
		case nodes[id] != nil && nodes[id].State == fsm.NodeAwaited:
		case a == nil || !a.Broker.Up || a.Broker.Authorizer == nil:
			all.Unknown = append(all.Unknown, id)
		case *a.Broker.Authorizer:
			all.With = append(all.With, id)
		default:
			all.Without = append(all.Without, id)
		}
	}
	return all
}
