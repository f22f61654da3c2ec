package node

import (
	"lockstep/configs"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster"
	"lockstep/internal/controller"
	"lockstep/internal/coordinator"
	"lockstep/internal/raftnode"
	"lockstep/internal/view"
)

// Parts are what makes a node a member of its cluster. Tests connect them to an applier that they play.
type Parts struct {
	*view.Monitor          // knows the other nodes
	*cluster.Requests      // carries out what clients ask for
	*controller.Controller // brings the cluster to what the catalog says
	*adopt.Adopter         // takes over topics from before Lockstep
}

// PartsConfig has the settings of each part.
type PartsConfig struct {
	Monitor    view.Config
	Requests   cluster.Config
	Controller controller.Config
	Adopter    adopt.Config
}

// Applier is what the parts ask of the applier.
type Applier interface {
	view.Applier
	cluster.Applier
	controller.Applier
}

// Connect creates the parts of a node that is not open yet. If foreign is nil, the broker has no
// topics of its own.
func Connect(cfg PartsConfig, n *raftnode.Node, a Applier, foreign adopt.ForeignTopics) *Parts {
	p := &Parts{Monitor: view.New(cfg.Monitor, n, a)}
	var brokers *adopt.BrokerTopics
	var topics cluster.TopicChecker
	if foreign != nil {
		brokers = adopt.NewBrokerTopics(cfg.Adopter.Self, foreign, n, p.Monitor)
		topics = brokers
	}
	p.Requests = cluster.New(cfg.Requests, n, a, p.Monitor, topics)
	p.Controller = controller.New(cfg.Controller, n, a, p.Monitor, p.Requests)
	p.Adopter = adopt.New(cfg.Adopter, n, p.Monitor, p.Requests, brokers)
	return p
}

// Open starts all parts.
func (p *Parts) Open() {
	p.Monitor.Open(p.Controller)
	p.Requests.Open()
	p.Controller.Open()
	p.Adopter.Open()
}

// Close stops all parts.
func (p *Parts) Close() {
	p.Adopter.Close()
	p.Controller.Close()
	p.Requests.Close()
	p.Monitor.Close()
}

func (n *Node) partsConfig(groups uint32) PartsConfig {
	cfg, self := n.cfg, n.cfg.Node.ID
	return PartsConfig{
		Monitor: view.Config{Self: self, ClusterID: cfg.Cluster.ID, Version: n.version,
			Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed, Recovery: n.recovery,
			Findings: []func() (problems, warnings []string){n.access.Findings, n.certs.Findings},
			Lease:    cfg.Raft.LeaderLeaseTimeout, UnreachableAfter: cfg.Broker.UnreachableAfter, Logger: n.log},
		Requests: cluster.Config{Self: self, Groups: groups, MaxBatchBytes: int(cfg.Raft.MaxEntryBytes),
			Broker: n.broker.Report, BrokerChanged: n.broker.health.Changed,
			GroupSettings:    func() coordinator.Settings { return groupSettings(n.topics, int(cfg.Raft.MaxEntryBytes)) },
			OffsetsRetention: cfg.Groups.OffsetsRetention, AccessApplied: n.access.Applied(), SealUsers: n.access.Seal, Logger: n.log},
		Controller: controller.Config{Self: self, AutoRebuild: cfg.Recovery.Rebuild == configs.RebuildAuto,
			ReplicationFactor: cfg.Replication.Factor, ReapAfter: cfg.Raft.ReapAfter, Broker: n.broker.Report,
			UnreachableAfter: cfg.Broker.UnreachableAfter, RebalanceDelay: cfg.Raft.LeaderRebalanceDelay, Logger: n.log},
		Adopter: adopt.Config{Self: self, Groups: groups, AutoAdopt: cfg.Topics.Adopt == configs.AdoptAuto,
			Broker: n.broker.Report, Offsets: n.broker, Logger: n.log},
	}
}
