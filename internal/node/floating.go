package node

import (
	"context"
	"net"

	"lockstep/internal/floating"
	"lockstep/internal/sys/finding"
	"lockstep/proxy/server"
)

// floatingNetwork is a listener's network with floating addresses.
type floatingNetwork struct {
	brokerNetwork
	keeper *floating.Keeper
}

// Listen binds a listener for clients.
func (f floatingNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := f.brokerNetwork.Listen(ctx, address)
	if err != nil {
		return nil, err
	}
	return f.keeper.TrackConnections(ln), nil
}

// floatListeners prepares the listeners for floating.addresses, if there are any.
func (n *Node) floatListeners(cfg *server.Config) {
	if n.cfg.FloatingAddresses() == nil {
		return
	}

	n.ports.floating = floating.NewKeeper(n.cfg, n.parts.Knowledge(), n.raft, n.log.Named("floating"))
	cfg.Admission.StandsIn = n.ports.floating.StandsIn
	for i := range cfg.Listeners {
		l := &cfg.Listeners[i]
		l.UseNetwork(floatingNetwork{n.broker.network, n.ports.floating})
		if l.TLS != nil {
			l.TLS = n.ports.floating.GuardTLS(l.Name, l.TLS)
		}
	}
}

func (n *Node) floatingFindings() []finding.Finding {
	if n.ports.floating == nil {
		return nil
	}
	return n.ports.floating.Findings()
}
