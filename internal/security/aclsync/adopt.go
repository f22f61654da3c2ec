package aclsync

import (
	"context"
	"errors"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// Rules enters ACLs and quotas in the catalog, and returns when the local broker has them.
type Rules interface {
	CreateACLs(ctx context.Context, acls []kafkawire.ACL) error
	AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error
}

// Adopt imports the local broker's ACLs and quotas into the catalog, except those that the catalog has or has deleted. Users
// cannot be imported, because brokers do not reveal passwords.
func (e *Enforcer) Adopt(ctx context.Context, rules Rules) error {
	var acls []kafkawire.ACL
	var err error
	if !e.cfg.NoACLs {
		acls, err = e.cfg.Broker.ACLs(ctx)
	}
	if err != nil && !errors.Is(err, broker.ErrNoAuthorizer) && !errors.Is(err, broker.ErrUnsupported) {
		return err
	}
	quotas, err := e.cfg.Broker.Quotas(ctx)
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return err
	}
	for _, q := range e.ownQuotas() {
		delete(quotas, q)
	}
	e.cfg.Catalog.Read(func(g *fsm.Group) {
		known := g.Catalog.Access
		acls = slices.DeleteFunc(acls, func(acl kafkawire.ACL) bool { return known.ACLs[acl].Revision > 0 })
		maps.DeleteFunc(quotas, func(q kafkawire.Quota, _ float64) bool { return known.Quotas[q].Revision > 0 })
	})
	var changes []kafkawire.QuotaChange
	for q, value := range quotas {
		changes = append(changes, kafkawire.QuotaChange{Quota: q, Value: value})
	}
	if len(changes) > 0 {
		err = rules.AlterQuotas(ctx, changes)
	} else {
		err = nil
	}
	if len(acls) > 0 {
		err = errors.Join(err, rules.CreateACLs(ctx, acls))
	}
	if err == nil && len(acls)+len(changes) > 0 {
		e.log.Info("adopted the broker's ACLs and quotas", "acls", len(acls), "quotas", len(changes))
	}
	return err
}
