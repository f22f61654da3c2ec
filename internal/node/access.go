package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/configs"
	"lockstep/internal/security/aclsync"
	"lockstep/transport"
)

// holdingsTimeout bounds the wait for a silent node's list of users, ACLs and quotas.
const holdingsTimeout = 2 * time.Second

// newAccess returns the part that syncs ACLs, quotas and users to the broker.
func (n *Node) newAccess() (*aclsync.Enforcer, error) {
	keys, err := SCRAMKeys(n.cfg)
	if err != nil {
		return nil, err
	}
	a := aclsync.New(aclsync.Config{Catalog: n.raft.Catalog(), Broker: n.broker, User: n.cfg.Broker.SASL.Username,
		BrokerChanged: n.broker.health.Changed, BrokerUp: func() bool { return n.broker.health.State().Up },
		Authorizes: n.brokerAuthorizes, NoACLs: !n.cfg.Broker.AuthorizerHasACLs,
		Authenticates: n.cfg.Broker.AuthenticatesClients(), Keys: keys,
		Peers: func() []int32 {
			return slices.DeleteFunc(n.brokerNodes(), func(id int32) bool { return id == n.cfg.Node.ID })
		},
		Call: func(ctx context.Context, node int32, payload []byte) ([]byte, error) {
			ctx, cancel := transport.WithIdleTimeout(ctx, holdingsTimeout)
			defer cancel()
			return n.raft.Call(ctx, node, transport.MethodHoldings, payload)
		},
		Current: func(ctx context.Context) error { return n.parts.Requests.AccessCurrent(ctx) }, Logger: n.log})
	n.raft.Handle(transport.MethodHoldings, func(_ context.Context, _ transport.Hello, payload []byte) ([]byte, error) {
		return a.HandleCall(payload)
	})
	return a, nil
}

// SCRAMKeys returns the keys of scram.key_file, none if it is not set.
func SCRAMKeys(cfg configs.Config) (aclsync.Keys, error) {
	if cfg.SCRAM.KeyFile == "" {
		return nil, nil
	}
	keys, err := aclsync.ReadKeys(cfg.SCRAM.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("scram.key_file: %w", err)
	}
	return keys, nil
}

// brokerAuthorizes reports whether clients' requests must be authorized by the local broker.
func (n *Node) brokerAuthorizes() bool {
	return n.cfg.Broker.MayRefuseClients() || n.broker.MayAuthorize(n.parts.Monitor.Authorizers)
}

// brokerNodes returns a new list of the nodes that have a broker, this one included.
func (n *Node) brokerNodes() []int32 { return n.raft.WithBroker(n.raft.Peers()) }
