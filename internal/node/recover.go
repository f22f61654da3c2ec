package node

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/transport"
)

// Recover turns the stopped node into a single-node cluster, for use after the majority is lost. network is nil for TCP.
func Recover(network transport.Network, cfg configs.Config, version string, log hclog.Logger) (*raftnode.Recovered, error) {
	c, err := raftConfig(cfg, version, newCertificates(log), log)
	if err != nil {
		return nil, err
	}
	c.Broker = survivorsBroker{cfg: cfg, network: network, log: log.Named("broker")}
	n := raftnode.New(c)
	n.UseNetwork(network)
	return n.Recover()
}

// survivorsBroker is the broker of a stopped node. A recovery calls only Ahead, which connects for that one check.
type survivorsBroker struct {
	raftnode.LocalBroker
	cfg     configs.Config
	network transport.Network
	log     hclog.Logger
}

// Ahead implements raftnode.LocalBroker.
func (s survivorsBroker) Ahead(ctx context.Context, groups []*fsm.Group, copied bool) (string, error) {
	diverged, err := apply.StoredDiverged(s.cfg.DataDir)
	if err != nil {
		return "", err
	}
	brokerTLS, brokerSASL, err := BrokerSecurity(s.cfg.Broker)
	if err != nil {
		return "", err
	}

	toBroker := newBrokerNetwork(s.network, s.cfg, s.log)
	toBroker.Open()
	defer toBroker.Close()
	b := newLocalBroker(broker.Config{BootstrapServer: s.cfg.Broker.BootstrapServer, TLS: brokerTLS, SASL: brokerSASL,
		Network: toBroker, RequestTimeout: s.cfg.Broker.RequestTimeout, Logger: s.log})
	defer func() { _ = b.Close() }() // nothing was written

	return brokerCheck{b, s.cfg, diverged}.Ahead(ctx, groups, copied)
}
