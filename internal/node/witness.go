package node

import (
	"context"
	"errors"
	"net"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/logrescue"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/cluster/status"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/node/leaving"
	"lockstep/internal/node/parts"
	"lockstep/internal/ops/inventory"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/requests"
	"lockstep/internal/sys/finding"
	"lockstep/internal/transactions"
	"lockstep/transport"
)

// Process is a Node or a witness. Node documents the methods.
type Process interface {
	Open() error
	Drain(ctx context.Context)
	Close() error
	Monitor() *monitor.Monitor
	Status() status.Cluster
	Addrs() []net.Addr
	Failed() (raft, applier <-chan struct{})
	Err() error
	Left() <-chan struct{}
	OnStateMemory(func(bytes int))
}

// NewProcess creates a witness if node.witness is set, and otherwise a Node.
func NewProcess(cfg configs.Config, version string, log hclog.Logger, output LogOutput) (Process, error) {
	return NewProcessOn(nil, cfg, version, log, output)
}

// NewProcessOn is NewProcess for the simulator: clients, peers, the broker and the admin port all use that network. nil is TCP.
func NewProcessOn(network transport.Network, cfg configs.Config, version string, log hclog.Logger, output LogOutput) (Process, error) {
	stage, err := leaving.OpenSwitch(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if cfg.Node.Witness {
		return newWitness(network, cfg, stage, version, log, output)
	}
	n, err := newNode(network, cfg, stage, version, log, output)
	if err != nil {
		return nil, err
	}
	return n, nil
}

// witness is a node that only votes and keeps the Raft logs. It has no applier, no listener for
// clients and no connection to a broker.
type witness struct {
	cfg     configs.Config
	version string
	log     hclog.Logger
	raft    *raftnode.Node
	admin   *adminPort
	certs   certificates
	parts   *parts.Parts
	stage   *leaving.Switch
	topics  *topicdefaults.Defaults // of the others' brokers
}

func newWitness(network transport.Network, cfg configs.Config, stage *leaving.Switch, version string, log hclog.Logger, output LogOutput) (Process, error) {
	w := &witness{cfg: cfg, stage: stage, version: version, log: log, certs: newCertificates(log.Named("tls"))}
	raftCfg, err := raftConfig(cfg, version, w.certs, log)
	if err != nil {
		return nil, err
	}
	w.raft = raftnode.New(raftCfg)
	w.raft.UseNetwork(network)
	if err := w.raft.Init(); err != nil {
		return nil, err
	}
	w.parts = parts.Connect(w.partsConfig(raftCfg.Groups, output), w.raft, parts.NoApplier(w.raft), nil)
	logrescue.Serve(w.raft)
	w.topics = exchangeDefaults(topicdefaults.NewWitness, w.raft, log, topicdefaults.Config{Self: cfg.Node.ID})
	adminCfg, err := adminConfig(cfg, version, w.certs, w.raft, log, output)
	if err != nil {
		return nil, err
	}
	adminCfg.Network, adminCfg.Metrics = network, append(adminCfg.Metrics, w.parts.Divergence)
	adminCfg.Migration.Leaver = &leaver{stage: w.stage}
	w.admin = newAdminPort(adminCfg, inventory.Config{Self: cfg.Node.ID, Node: w.raft, Parts: w.parts}, nil)
	return w, nil
}

// partsConfig configures all components, because a witness may briefly lead any Raft group.
func (w *witness) partsConfig(groups uint32, output LogOutput) parts.Config {
	cfg, self, largest := w.cfg, w.cfg.Node.ID, int(w.cfg.Raft.MaxEntryBytes)
	noBroker := func() monitor.BrokerReport { return monitor.BrokerReport{Witness: true} }
	return parts.Config{
		StateLimits: statesize.Limits{Memory: cfg.StateBytes()},
		Monitor: monitor.Config{Self: self, ClusterID: cfg.Cluster.ID, Version: w.version, Settings: cfg.Shared(),
			Broker: noBroker, BrokerChanged: func() <-chan struct{} { return nil },
			Recovery: func() monitor.RecoveryReport { return monitor.RecoveryReport{Log: logReport(w.raft)} },
			Findings: []func() []finding.Finding{w.certs.Findings, output.findings},
			Lease:    cfg.Raft.LeaderLeaseTimeout, UnreachableAfter: cfg.Broker.UnreachableAfter, Logger: w.log},
		Requests: requests.Config{Self: self, Groups: groups, MaxBatchBytes: largest, OffsetsRetention: cfg.Groups.OffsetsRetention,
			GroupSettings: func() coordinator.Settings { return groupSettings(nil, largest) }, Logger: w.log},
		Controller:   controllerConfig(cfg, noBroker, w.log),
		Transactions: transactions.Config{Self: self, MaxIDs: cfg.Transactions.MaxIDs, MaxCommandBytes: largest, Logger: w.log},
		Adopter:      adopt.Config{Self: self, Groups: groups, Broker: noBroker, Logger: w.log},
	}
}

func (w *witness) Open() error {
	w.certs.Open(w.cfg)
	w.topics.Open()
	w.parts.Open()
	if err := w.admin.Open(); err != nil {
		return err
	}
	if err := w.raft.Open(); err != nil {
		return err
	}
	w.log.Info("serving", "node", w.cfg.Node.ID, "version", w.version, "witness", true, "raft", w.cfg.Raft.Listen, "admin", w.cfg.Admin.Listen)
	return nil
}

func (w *witness) Drain(ctx context.Context) { w.parts.Controller.TransferAllLeadership(ctx) }

func (w *witness) Close() error {
	err := w.admin.Close()
	w.parts.Close()
	w.topics.Close()
	w.certs.Close()
	return errors.Join(err, w.raft.Close())
}

func (w *witness) Status() status.Cluster                  { return w.parts.Reporter.Status() }
func (w *witness) Monitor() *monitor.Monitor               { return w.parts.Monitor }
func (w *witness) Addrs() []net.Addr                       { return nil }
func (w *witness) Failed() (raft, applier <-chan struct{}) { return w.raft.Failed(), nil }
func (w *witness) Err() error                              { return w.raft.Err() }
