package node

import "lockstep/internal/adopt/exchange"

// newExchange creates the component behind lockstep exchange, which swaps the node's broker for an empty one.
func (n *Node) newExchange() *exchange.Exchange {
	self := n.cfg.Node.ID
	return exchange.New(exchange.Config{Self: self, DataDir: n.cfg.DataDir, LogDirs: n.cfg.Broker.LogDirs,
		Cluster: n.parts.Controller, Broker: n.broker, Access: n.access, Health: n.broker.health.State, Foreign: n.parts.Adopter.Foreign,
		Bound: n.replicas.topics.BoundTopics, Defaults: n.topics.State, Forecast: n.refillForecast, Logger: n.log.Named("exchange"),
		Changed: n.parts.Monitor.Announce,
		Drained: func() (bool, <-chan struct{}) {
			_, changed := n.raft.Catalog().CatalogChanged().Changed()
			_, nodes := n.raft.CatalogNodes()
			return nodes[self] != nil && nodes[self].Drained, changed
		},
	})
}
