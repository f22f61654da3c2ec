package node

import (
	"context"
	"net"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/sys/lookup"
	"lockstep/transport"
)

// brokerNetwork is the network of the clients' listeners, and of all connections to the broker.
type brokerNetwork struct {
	*lookup.Dialer
	below transport.Network
}

// newBrokerNetwork takes nil for TCP.
func newBrokerNetwork(below transport.Network, cfg configs.Config, log hclog.Logger) brokerNetwork {
	if below == nil {
		below = lookup.TCP{}
	}

	// A node may have had no client yet when those of a dead node come over.
	addresses := []string{cfg.Broker.BootstrapServer, cfg.Broker.ClientServer, cfg.Broker.ClientCertificates.Server}
	for _, l := range cfg.Listeners {
		addresses = append(addresses, cfg.Broker.ServerFor(l.Name))
	}
	inUse := func() []string { return addresses }

	return brokerNetwork{lookup.New(lookup.Config{Network: below, InUse: inUse, Of: "broker", Logger: log}), below}
}

// Listen binds a listener for clients.
func (b brokerNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	return b.below.Listen(ctx, address)
}
