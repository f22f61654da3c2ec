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

// enforceQuotas reconciles the broker's quotas with the cluster's, and publishes the result for Quotas.
func (e *Enforcer) enforceQuotas(ctx context.Context, want *fsm.Access, s *comparison) error {
	has, err := e.cfg.Broker.Quotas(ctx)
	switch {
	case err != nil && len(want.Quotas) == 0: // the broker may not support quotas
		return nil
	case errors.Is(err, broker.ErrUnsupported):
		e.warnOnce("this node's broker does not accept quotas, but other brokers do", "error", err, "next", "compare the brokers' releases")
		return nil
	case err == nil && len(want.Quotas) > 0:
		err = e.changeQuotas(ctx, want, has)
	}
	if err != nil {
		return err
	}
	for q, rule := range want.Quotas {
		if has[q] = rule.Value; rule.Deleted {
			delete(has, q)
		}
	}
	for _, q := range e.ownQuotas() { // or a client could use the node's client id to escape its quota
		delete(has, q)
	}
	s.Quotas = direct(maps.Keys(has), want.Quotas, func(q kafkawire.Quota) string { return fmt.Sprintf("%s = %g", q, has[q]) })
	s.noQuotas = len(has) == 0
	e.quotas.Store(quota.NewTable(has))
	return nil
}

// changeQuotas first exempts this node's own connections, so that a default quota cannot throttle replication.
func (e *Enforcer) changeQuotas(ctx context.Context, want *fsm.Access, has map[kafkawire.Quota]float64) error {
	unlimited := e.ownQuotas()
	var own, clients []kafkawire.QuotaChange
	for _, q := range unlimited {
		if v, ok := has[q]; !ok || v != broker.NoLimit {
			own = append(own, kafkawire.QuotaChange{Quota: q, Value: broker.NoLimit})
		}
	}
	for _, q := range byRevision(want.Quotas) {
		rule := want.Quotas[q]
		if slices.Contains(unlimited, q) {
			continue
		}
		if v, ok := has[q]; ok == rule.Deleted || ok && v != rule.Value {
			clients = append(clients, kafkawire.QuotaChange{Quota: q, Delete: rule.Deleted, Value: rule.Value})
		}
	}
	refused := func(q kafkawire.Quota, err error) {
		e.warnOnce("this node's broker refuses a quota that the others have", "user", q.User, "client-id", q.Client, "error", err,
			"next", "compare the brokers' releases")
	}
	for _, changes := range [][]kafkawire.QuotaChange{own, clients} {
		if len(changes) == 0 {
			continue
		}
		if err := e.cfg.Broker.AlterQuotas(ctx, changes, refused); err != nil {
			return err
		}
	}
	if len(clients) > 0 {
		e.log.Info("changed the broker's quotas", "changed", len(clients), "revision", want.Revision)
	}
	return nil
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
