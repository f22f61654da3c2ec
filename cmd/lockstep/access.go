package main

import (
	"context"

	"lockstep/internal/access"
)

// newAccess returns the part that gives the broker ACLs, quotas and users.
func (n *app) newAccess() *access.Enforcer {
	return access.New(access.Config{Catalog: n.node.Catalog(), Broker: n.broker, User: n.cfg.Broker.SASL.Username,
		BrokerChanged: n.broker.health.Changed, BrokerUp: func() bool { return n.broker.health.State().Up },
		Authorizes: n.brokerAuthorizes, NoACLs: !n.cfg.Broker.AuthorizerHasACLs,
		Current: func(ctx context.Context) error { return n.requests.CatalogCurrent(ctx) }, Logger: n.log})
}

// brokerAuthorizes reports whether the broker is asked what clients may do.
func (n *app) brokerAuthorizes() bool {
	return n.cfg.Broker.MayRefuseClients() || n.broker.MayAuthorize(n.view.Authorizers)
}
