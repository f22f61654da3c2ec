package main

import (
	"lockstep/configs"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster"
	"lockstep/internal/controller"
	"lockstep/internal/coordinator"
	"lockstep/internal/survey"
	"lockstep/internal/view"
)

// newClusterParts creates the node's parts in the cluster, and connects them with each other
// and with the rest of the node.
func (n *app) newClusterParts(groups uint32) {
	cfg, self := n.cfg, n.cfg.Node.ID
	n.view = view.New(view.Config{Self: self, ClusterID: cfg.Cluster.ID, Version: version,
		Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed, Recovery: n.recovery,
		Findings: []func() (problems, warnings []string){n.access.Findings, n.certs.Findings},
		Lease:    cfg.Raft.LeaderLeaseTimeout, UnreachableAfter: cfg.Broker.UnreachableAfter, Logger: n.log}, n.node, n.applier)
	brokers := adopt.NewBrokerTopics(self, survey.New(self, n.applier, n.broker), n.node, n.view)
	n.requests = cluster.New(cluster.Config{Self: self, Groups: groups, MaxBatchBytes: int(cfg.Raft.MaxEntryBytes),
		Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed,
		GroupSettings:    func() coordinator.Settings { return groupSettings(n.topics, int(cfg.Raft.MaxEntryBytes)) },
		OffsetsRetention: cfg.Groups.OffsetsRetention, AccessApplied: n.access.Applied(), SealUsers: n.access.Seal, Logger: n.log}, n.node, n.applier, n.view, brokers)
	n.controller = controller.New(controller.Config{Self: self, AutoRebuild: cfg.Recovery.Rebuild == configs.RebuildAuto,
		ReplicationFactor: cfg.Replication.Factor, ReapAfter: cfg.Raft.ReapAfter, Broker: n.broker.Report,
		UnreachableAfter: cfg.Broker.UnreachableAfter, RebalanceDelay: cfg.Raft.LeaderRebalanceDelay, Logger: n.log}, n.node, n.applier, n.view, n.requests)
	n.adopter = adopt.New(adopt.Config{Self: self, Groups: groups, AutoAdopt: cfg.Topics.Adopt == configs.AdoptAuto,
		Broker: n.broker.Report, Offsets: n.broker, Logger: n.log}, n.node, n.view, n.requests, brokers)
}
