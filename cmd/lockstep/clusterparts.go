package main

import (
	"lockstep/configs"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster"
	"lockstep/internal/controller"
	"lockstep/internal/coordinator"
	"lockstep/internal/survey"
	"lockstep/internal/view"
	"lockstep/proxy"
)

// clusterParts are the node's part in the cluster.
type clusterParts struct {
	view       *view.Monitor          // knows the other nodes
	requests   *cluster.Requests      // carries out what clients ask for
	controller *controller.Controller // brings the cluster to what the catalog says
	adopter    *adopt.Adopter         // takes over topics from before Lockstep
}

// newClusterParts connects the parts with each other and with the rest of the node.
func newClusterParts(n *app, groups uint32) (p clusterParts) {
	cfg, self := n.cfg, n.cfg.Node.ID
	p.view = view.New(view.Config{Self: self, ClusterID: cfg.Cluster.ID, Version: version,
		Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed, Recovery: n.recovery,
		Lease: cfg.Raft.LeaderLeaseTimeout, UnreachableAfter: cfg.Broker.UnreachableAfter, Logger: n.log}, n.node, n.applier)
	brokers := adopt.NewBrokerTopics(self, survey.New(self, n.applier, n.broker), n.node, p.view)
	p.requests = cluster.New(cluster.Config{Self: self, Groups: groups, MaxBatchBytes: int(cfg.Raft.MaxEntryBytes),
		Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed,
		GroupBroker: n.broker, GroupSettings: func() coordinator.Settings { return groupSettings(n.topics, int(cfg.Raft.MaxEntryBytes)) },
		OffsetsRetention: cfg.Groups.OffsetsRetention, AccessApplied: n.access.Applied(), Logger: n.log}, n.node, n.applier, p.view, brokers)
	p.controller = controller.New(controller.Config{Self: self, AutoRebuild: cfg.Recovery.Rebuild == configs.RebuildAuto,
		ReplicationFactor: cfg.Replication.Factor, ReapAfter: cfg.Raft.ReapAfter, Broker: n.broker.Report,
		UnreachableAfter: cfg.Broker.UnreachableAfter, RebalanceDelay: cfg.Raft.LeaderRebalanceDelay, Logger: n.log}, n.node, n.applier, p.view, p.requests)
	p.adopter = adopt.New(adopt.Config{Self: self, Groups: groups, AutoAdopt: cfg.Topics.Adopt == configs.AdoptAuto,
		Broker: n.broker.Report, Offsets: n.broker, Logger: n.log}, n.node, p.view, p.requests, brokers)
	return p
}

func (p *clusterParts) open() {
	p.view.Open(p.controller)
	p.requests.Open()
	p.controller.Open()
	p.adopter.Open()
}

func (p *clusterParts) close() {
	p.adopter.Close()
	p.controller.Close()
	p.requests.Close()
	p.view.Close()
}

// forClients is what the proxy asks of the cluster.
func (p *clusterParts) forClients() proxy.Cluster {
	return struct {
		*view.Monitor
		*cluster.Requests
	}{p.view, p.requests}
}
