package aclsync

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// DirectRules are the users and quotas that were set on a broker directly, by their descriptions.
type DirectRules map[string]bool

// HasUser reports whether a user of that name has a credential.
func (o DirectRules) HasUser(name string) bool {
	return o[kafkawire.User{Name: name, Mechanism: kafkawire.ScramSHA256}.String()] || o[kafkawire.User{Name: name, Mechanism: kafkawire.ScramSHA512}.String()]
}

// HasQuota reports whether the quota has a value.
func (o DirectRules) HasQuota(q kafkawire.Quota) bool { return o[q.String()] }

// ReadDirectRules asks the local broker, and the other nodes that respond.
func (e *Enforcer) ReadDirectRules(ctx context.Context) (DirectRules, error) {
	users, err := e.cfg.Broker.Users(ctx)
	if err != nil && !broker.IsPermanent(err) { // it may have no SCRAM at all
		return nil, fmt.Errorf("ask the broker for its users: %w", err)
	}
	quotas, err := e.cfg.Broker.Quotas(ctx)
	if err != nil && !broker.IsPermanent(err) {
		return nil, fmt.Errorf("ask the broker for its quotas: %w", err)
	}
	var names []string
	e.cfg.Catalog.Read(func(g *fsm.Group) {
		known := g.Catalog.Access
		names = append(direct(slices.Values(users), known.Users, kafkawire.User.String), direct(maps.Keys(quotas), known.Quotas, kafkawire.Quota.String)...)
	})
	for _, h := range e.askPeers(ctx) {
		names = append(names, h.Users...)
		for _, q := range h.Quotas {
			names = append(names, q[:max(0, strings.LastIndex(q, " = "))]) // without its value
		}
	}
	all := make(DirectRules)
	for _, name := range names {
		all[name] = true
	}
	return all, nil
}
