package aclsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/security/quota"
	"lockstep/kafkawire"
)

// Quotas returns the producers' quotas that the broker had when it was last asked.
func (e *Enforcer) Quotas() *quota.Table { return e.quotas.Load() }

// HasNoQuotas reports whether the running broker was last seen to have no quota of any kind for users or client ids. It is false
// for a broker that cannot list its quotas.
func (e *Enforcer) HasNoQuotas() bool {
	s := e.compared.Load()
	return s.current() && s.noQuotas
}

// enforceQuotas reconciles the broker's quotas with the cluster's.
func (e *Enforcer) enforceQuotas(ctx context.Context, want *fsm.Access, s *comparison) error {
	has, err := e.cfg.Broker.Quotas(ctx)
	switch {
	case err != nil && len(want.Quotas) == 0: // the broker may not support quotas
		return nil
	case errors.Is(err, broker.ErrUnsupported):
		e.warnOnce("this node's broker does not accept quotas, but other brokers do", "error", err, "next", "compare the brokers' releases")
		return nil
	case err == nil && len(want.Quotas) > 0:
		err = e.exemptOwnConnections(ctx, has)
		s.exempt = true
	}
	if err != nil {
		return err
	}
	for _, q := range e.ownQuotas() { // or a client could use the node's client id to escape its quota
		delete(has, q)
	}
	s.quotas = has
	if err := e.changeQuotas(ctx, want, s); err != nil {
		return err
	}
	s.Quotas = direct(maps.Keys(has), want.Quotas, s.describeQuota)
	return nil
}

func (c *comparison) describeQuota(q kafkawire.Quota) string {
	return fmt.Sprintf("%s = %g", q, c.quotas[q])
}

// exemptOwnConnections precedes the clients' quotas, so that a default quota cannot throttle replication.
func (e *Enforcer) exemptOwnConnections(ctx context.Context, has map[kafkawire.Quota]float64) error {
	var changes []kafkawire.QuotaChange
	for _, q := range e.ownQuotas() {
		if has[q] != broker.NoLimit {
			changes = append(changes, kafkawire.QuotaChange{Quota: q, Value: broker.NoLimit})
		}
	}
	return e.sendQuotas(ctx, changes)
}

// changeQuotas gives the broker and s.quotas the clients' quotas, and publishes the result for Quotas.
func (e *Enforcer) changeQuotas(ctx context.Context, want *fsm.Access, s *comparison) error {
	differs := func(q kafkawire.Quota, rule fsm.Rule) bool {
		value, has := s.quotas[q]
		return has == rule.Deleted || has && value != rule.Value
	}
	own := e.ownQuotas()
	var changes []kafkawire.QuotaChange
	for _, q := range toSend(want.Quotas, s, differs) {
		rule := want.Quotas[q]
		if !slices.Contains(own, q) {
			changes = append(changes, kafkawire.QuotaChange{Quota: q, Delete: rule.Deleted, Value: rule.Value})
		}
	}
	if err := e.sendQuotas(ctx, changes); err != nil {
		return err
	}

	for _, c := range changes {
		if c.Delete {
			delete(s.quotas, c.Quota)
		} else {
			s.quotas[c.Quota] = c.Value
		}
	}
	s.noQuotas = len(s.quotas) == 0
	e.quotas.Store(quota.NewTable(s.quotas))
	if len(changes) > 0 {
		e.log.Info("changed the broker's quotas", "changed", len(changes), "revision", want.Revision)
	}
	return nil
}

func (e *Enforcer) sendQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error {
	if len(changes) == 0 {
		return nil
	}
	return e.cfg.Broker.AlterQuotas(ctx, changes, func(q kafkawire.Quota, err error) {
		e.warnOnce("this node's broker refuses a quota that the others have", "user", q.User, "client-id", q.Client, "error", err,
			"next", "compare the brokers' releases")
	})
}

// ownQuotas returns the quotas of this node's own connections, set as soon as there is any quota.
// The quota of a user and client id takes precedence over all others (ClientQuotaManager).
func (e *Enforcer) ownQuotas() (own []kafkawire.Quota) {
	user := cmp.Or(e.cfg.User, broker.Anonymous)
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"} {
		own = append(own, kafkawire.Quota{UserIs: kafkawire.NameGiven, User: user, ClientIs: kafkawire.NameGiven, Client: broker.ClientID, Key: key})
	}
	return own
}
