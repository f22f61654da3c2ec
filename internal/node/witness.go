package node

import (
	"context"
	"net"
	"time"

	"lockstep/internal/admin/inventory"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/logrescue"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/node/parts"
	"lockstep/internal/requests"
	"lockstep/internal/sys/finding"
	"lockstep/internal/transactions"
)

// witness is a node that only votes and keeps the Raft logs. It has no applier, no listener for
// clients and no connection to a broker.
type witness struct{ core }

func newWitness(c core) (Process, error) {
	w := &witness{c}
	if err := w.initRaft(nil); err != nil {
		return nil, err
	}
	w.parts = parts.Connect(w.partsConfig(), w.raft, parts.NoApplier(w.raft), nil)
	logrescue.Serve(w.raft)
	w.topics = exchangeDefaults(topicdefaults.NewWitness, w.raft, w.log, topicdefaults.Config{Self: w.cfg.Node.ID})
	adminCfg, err := w.adminConfig()
	if err != nil {
		return nil, err
	}
	adminCfg.Metrics = append(adminCfg.Metrics, w.parts.Divergence)
	adminCfg.Migration.Leaver = &leaver{stage: w.stage}
	w.admin = newAdminPort(adminCfg, w.parts, inventory.Config{Self: w.cfg.Node.ID, Node: w.raft}, nil)
	w.setOrder()
	return w, nil
}

// partsConfig configures all components, because a witness may briefly lead any Raft group.
func (w *witness) partsConfig() parts.Config {
	cfg := w.cfg
	self := w.cfg.Node.ID
	largest := int(w.cfg.Raft.MaxEntryBytes)
	noBroker := func() announce.BrokerReport { return announce.BrokerReport{Witness: true} }
	return parts.Config{
		StateLimits: statesize.Limits{Memory: cfg.StateBytes()},
		Views:       viewsConfig(cfg),
		Monitor: monitor.Config{Self: self, Version: w.program.version, Settings: cfg.Shared(),
			Broker: noBroker, BrokerChanged: func() <-chan struct{} { return nil },
			Recovery:         func() announce.RecoveryReport { return announce.RecoveryReport{Log: logReport(w.raft)} },
			Findings:         []func() []finding.Finding{w.certs.Findings, w.program.output.findings},
			OffsetsRetention: func() time.Duration { return offsetsRetention(cfg.Groups, w.topics) },
			Logger:           w.log},
		Requests: requests.Config{Self: self, Groups: uint32(cfg.Raft.Groups), MaxBatchBytes: largest,
			GroupSettings: func() coordinator.Settings { return groupSettings(nil, largest) }, Logger: w.log},
		Controller:   controllerConfig(cfg, noBroker, w.log),
		Transactions: transactions.Config{Self: self, MaxIDs: cfg.Transactions.MaxIDs, MaxCommandBytes: largest, Logger: w.log},
		Adopter:      adopt.Config{Self: self, Groups: uint32(cfg.Raft.Groups), Broker: noBroker, Logger: w.log},
	}
}

// setOrder lists the components in the order in which they start. They stop in the reverse order, except that Raft is the last
// both to start and to stop.
func (w *witness) setOrder() {
	s := &w.stack
	s.OnClose(w.raft.Close)
	w.certs.addTo(s, w.cfg)
	s.Add(w.topics)
	s.Add(w.parts)
	w.admin.addTo(s)
	s.OnOpen(w.raft.Open)
	s.OnOpen(func() error {
		w.log.Info("serving", "node", w.cfg.Node.ID, "version", w.program.version, "witness", true, "raft", w.cfg.Raft.Listen, "admin", w.cfg.Admin.Listen)
		return nil
	})
}

func (w *witness) Drain(ctx context.Context) { w.parts.Controller.TransferAllLeadership(ctx) }

func (w *witness) Addrs() []net.Addr                       { return nil }
func (w *witness) Failed() (raft, applier <-chan struct{}) { return w.raft.Failed(), nil }
func (w *witness) Err() error                              { return w.raft.Err() }
