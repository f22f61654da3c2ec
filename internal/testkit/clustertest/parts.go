// Package clustertest runs three nodes of a cluster in one process, for the tests of their parts: real
// Raft in simulated time on a network in memory, and fake brokers. A test runs in a bubble
// of testing/synctest, so a stall of the machine causes no election and lets no announcement expire.
package clustertest

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/adopt"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/node/parts"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/requests"
	"lockstep/internal/sys/watch"
	"lockstep/internal/transactions"
)

// Config are the settings of all parts of a node. The parts' own Configs describe them.
type Config struct {
	Self      int32
	ClusterID string
	Version   string
	Groups    uint32
	Logger    hclog.Logger

	Broker        func() announce.BrokerReport
	BrokerChanged func() <-chan struct{}
	Recovery      func() announce.RecoveryReport
	Lease         time.Duration
	Machine       Machine
	UnknownLevels int // how many of the newest feature levels the node pretends not to know

	Auto             Automation
	UnreachableAfter time.Duration
	RebalanceDelay   time.Duration

	GroupSettings func() coordinator.Settings
	Offsets       Offsets
	Access        Access
	StateLimits   statesize.Limits

	Transactions transactions.Config // without Self and Logger
}

// Access has the revisions of the ACLs, quotas and users that the brokers have, as in requests.Config.
type Access struct {
	Applied    *watch.Index
	Everywhere func() uint64
}

// Machine lets a test play a node's clock and disk. Each may be nil.
type Machine struct {
	Clock    func() time.Time
	DiskPace func() diskguard.Pace
	Reports  func(*announce.Announcement) // as in monitor.Config
}

const maxBatchBytes = 1 << 20

// Offsets has the settings for committed offsets and share-partitions.
type Offsets struct {
	Retention, IdleAfter time.Duration
	SharePartitions      sharepartition.Config // without Self and Logger
}

// Automation is what a cluster changes without an operator.
type Automation struct {
	AutoRebuild       bool
	ReplicationFactor int
	ReapAfter         time.Duration // removes a member that is down for so long
	ExcuseAtLimit     bool          // a full Raft log stops waiting for a broker that is down
	AutoReplace       bool
	BrokerTopics      func(context.Context) (int, error)

	Foreign    adopt.ForeignTopics
	AutoAdopt  bool            // replicates topics that the brokers had before
	TakeOver   *adopt.TakeOver // also adopts the first broker's clients, ACLs and offsets
	AdoptEvery time.Duration

	Flush                             func(context.Context) (standalone.Flushed, error)
	AwaitMarkers, RestoreVerification func(context.Context) error
}

// Parts are the parts of a node, connected.
type Parts = parts.Parts

// New connects the parts of a node that is not open yet. A witness uses neither the fake applier nor Auto.Foreign.
func New(cfg Config, n *raftnode.Node, fake *FakeApplier) *Parts {
	var a parts.Applier = fake
	if n.IsWitness(cfg.Self) {
		a, cfg.Auto.Foreign = parts.NoApplier(n), nil
	}
	cfg.Transactions.Self, cfg.Transactions.Logger = cfg.Self, cfg.Logger
	if cfg.Transactions.BrokerSettings == nil {
		cfg.Transactions.BrokerSettings = promptCleanup
	}
	return parts.Connect(parts.Config{
		Transactions: cfg.Transactions, SharePartitions: cfg.Offsets.SharePartitions, StateLimits: cfg.StateLimits,
		Views: clientview.Config{ClusterID: cfg.ClusterID, Lease: cfg.Lease, UnreachableAfter: cfg.UnreachableAfter},
		Monitor: monitor.Config{Self: cfg.Self, Version: cfg.Version, Broker: cfg.Broker, Recovery: cfg.Recovery,
			BrokerChanged: cfg.BrokerChanged, Logger: cfg.Logger,
			Clock: cfg.Machine.Clock, DiskPace: cfg.Machine.DiskPace, Reports: cfg.Machine.Reports, UnknownLevels: cfg.UnknownLevels,
			OffsetsRetention: func() time.Duration { return cfg.Offsets.Retention }},
		Requests: requests.Config{Self: cfg.Self, Groups: cfg.Groups, MaxBatchBytes: maxBatchBytes,
			GroupSettings: cfg.GroupSettings,
			AccessApplied: cfg.Access.Applied, AccessEverywhere: cfg.Access.Everywhere, Logger: cfg.Logger, IdleAfter: cfg.Offsets.IdleAfter},
		Controller: controller.Config{Self: cfg.Self, AutoRebuild: cfg.Auto.AutoRebuild, ReplicationFactor: cfg.Auto.ReplicationFactor,
			ReapAfter: cfg.Auto.ReapAfter, ExcuseAtLimit: cfg.Auto.ExcuseAtLimit, Broker: cfg.Broker, UnreachableAfter: cfg.UnreachableAfter, RebalanceDelay: cfg.RebalanceDelay,
			AutoReplace: cfg.Auto.AutoReplace, BrokerTopics: cfg.Auto.BrokerTopics, Logger: cfg.Logger},
		Adopter: adopt.Config{Self: cfg.Self, Groups: cfg.Groups, AutoAdopt: cfg.Auto.AutoAdopt, TakeOver: cfg.Auto.TakeOver, Broker: cfg.Broker,
			Flush: cfg.Auto.Flush, Logger: cfg.Logger, AdoptEvery: cfg.Auto.AdoptEvery,
			AwaitMarkers: cfg.Auto.AwaitMarkers, RestoreVerification: cfg.Auto.RestoreVerification},
	}, n, a, cfg.Auto.Foreign)
}
