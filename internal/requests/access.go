package requests

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/security/aclsync"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// maxAccessPerEntry caps the ACLs or quotas in one Raft entry, to keep the entry far below the maximum size.
const maxAccessPerEntry = 100

// CreateACLs implements proxy.AccessRules.
func (rq *Requests) CreateACLs(ctx context.Context, acls []kafkawire.ACL) error {
	return changeAccess(ctx, rq, acls, func(part []kafkawire.ACL) (fsm.Kind, any) {
		return fsm.KindCreateACLs, fsm.CreateACLs{ACLs: part}
	})
}

// DeleteACLs implements proxy.AccessRules. It first waits until this node's catalog has every
// acknowledged ACL.
func (rq *Requests) DeleteACLs(ctx context.Context, match func(kafkawire.ACL) bool, brokers []kafkawire.ACL) ([]kafkawire.ACL, error) {
	if err := rq.CatalogCurrent(ctx); err != nil {
		return nil, &proxy.KafkaError{Code: kerr.NotController.Code, Message: err.Error()}
	}
	acls := slices.Clone(brokers)
	known := make(map[kafkawire.ACL]bool, len(acls))
	for _, acl := range acls {
		known[acl] = true
	}
	rq.node.Catalog().Read(func(g *fsm.Group) {
		for acl, r := range g.Catalog.Access.ACLs {
			if !r.Deleted && !known[acl] && match(acl) {
				acls = append(acls, acl)
			}
		}
	})
	err := changeAccess(ctx, rq, acls, func(part []kafkawire.ACL) (fsm.Kind, any) {
		return fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: part}
	})
	if err != nil {
		return nil, err
	}
	return acls, nil
}

// AlterQuotas implements proxy.AccessRules.
func (rq *Requests) AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error {
	return changeAccess(ctx, rq, changes, func(part []kafkawire.QuotaChange) (fsm.Kind, any) {
		return fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: part}
	})
}

// AlterUsers implements proxy.AccessRules.
func (rq *Requests) AlterUsers(ctx context.Context, changes []kafkawire.UserChange) []*proxy.KafkaError {
	refusals, err := rq.alterUsers(ctx, changes)
	outcomes := slices.Repeat([]*proxy.KafkaError{proxy.AsKafkaError(err)}, len(changes))
	for i, r := range refusals {
		if r != nil {
			outcomes[i] = &proxy.KafkaError{Code: r.Code, Message: r.Message}
		}
	}
	return outcomes
}

func (rq *Requests) alterUsers(ctx context.Context, changes []kafkawire.UserChange) ([]*aclsync.Refusal, error) {
	if err := rq.CatalogCurrent(ctx); err != nil {
		return nil, proxy.Errorf(kerr.NotController, "%v", err)
	}
	encrypted, refusals, err := rq.cfg.EncryptUsers(ctx, changes)
	if err != nil {
		return nil, proxy.Errorf(kerr.NotController, "%v", err)
	}
	return refusals, changeAccess(ctx, rq, encrypted, func(part []fsm.EncryptedUser) (fsm.Kind, any) {
		return fsm.KindAlterUsers, fsm.AlterUsers{Changes: part}
	})
}

// changeAccess proposes ACL, quota or user changes in chunks, and waits until the local broker has applied them.
func changeAccess[T any](ctx context.Context, rq *Requests, changes []T, command func([]T) (fsm.Kind, any)) error {
	if err := rq.forgetDeletedRules(ctx); err != nil {
		return err
	}
	var revision uint64
	for part := range slices.Chunk(changes, maxAccessPerEntry) {
		kind, body := command(part)
		r, err := rq.Submit(ctx, fsm.CatalogGroup, kind, body)
		if err != nil {
			return err
		}
		revision = r.Revision
	}
	return rq.awaitAccess(ctx, revision)
}

// forgetDeletedRules bounds the number of deleted rules in the catalog. A deletion is kept until every broker has applied it,
// because a broker would otherwise keep a revoked permission for ever.
func (rq *Requests) forgetDeletedRules(ctx context.Context) error {
	if rq.cfg.AccessEverywhere == nil {
		return nil
	}
	everywhere := rq.cfg.AccessEverywhere()
	var upTo uint64
	rq.node.Catalog().Read(func(g *fsm.Group) {
		if g.Catalog.FeatureLevel >= fsm.ForgetRulesLevel {
			upTo = g.Catalog.Access.Forgettable(everywhere)
		}
	})
	if upTo == 0 {
		return nil
	}
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindForgetDeletedRules, fsm.ForgetDeletedRules{UpTo: upTo})
	return err
}

// RestoreAccess proposes backed-up ACLs, quotas and users, and waits until the local broker has applied all changes so far.
func (rq *Requests) RestoreAccess(ctx context.Context, parts []fsm.RestoreAccess) error {
	var revision uint64
	rq.node.Catalog().Read(func(g *fsm.Group) { revision = g.Catalog.Access.Revision })
	for _, part := range parts {
		r, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindRestoreAccess, part)
		if err != nil {
			return err
		}
		revision = r.Revision
	}
	return rq.awaitAccess(ctx, revision)
}

func (rq *Requests) awaitAccess(ctx context.Context, revision uint64) error {
	if rq.cfg.AccessApplied == nil {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(rq.ctx, func() { cancel(errClosing) })()
	if _, err := rq.cfg.AccessApplied.Wait(ctx, revision); err != nil {
		if rq.ctx.Err() != nil {
			return errClosing
		}
		return &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "the change was accepted, but this node's broker did not apply it in time"}
	}
	return nil
}
