package requests

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/security/aclsync"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

const (
	// maxAccessBytes bounds the ACLs, quotas or users in one command, which are about 2,000 usual ACLs. The catalog's other commands
	// wait for only a few milliseconds behind it.
	maxAccessBytes = 256 << 10

	// forgetAtOnce is how many deleted rules must be due before they are forgotten. That takes a Raft entry and a search of all
	// rules, which would otherwise follow every deletion.
	forgetAtOnce = 1000
)

// CreateACLs implements proxy.AccessRules.
func (rq *Requests) CreateACLs(ctx context.Context, acls []kafkawire.ACL) error {
	return changeAccess(ctx, rq, acls, func(part []kafkawire.ACL) (fsm.Kind, any) {
		return fsm.KindCreateACLs, fsm.CreateACLs{ACLs: part}
	})
}

// ACLs implements proxy.AccessRules.
func (rq *Requests) ACLs(ctx context.Context, match func(kafkawire.ACL) bool) ([]kafkawire.ACL, error) {
	if err := rq.CatalogCurrent(ctx); err != nil {
		return nil, &proxy.KafkaError{Code: kerr.NotController.Code, Message: err.Error()}
	}
	var acls []kafkawire.ACL
	rq.node.Catalog().Read(func(g *fsm.Group) {
		for acl, r := range g.Catalog.Access.ACLs {
			if !r.Deleted && match(acl) {
				acls = append(acls, acl)
			}
		}
	})
	return acls, nil
}

// DeleteACLs implements proxy.AccessRules.
func (rq *Requests) DeleteACLs(ctx context.Context, acls []kafkawire.ACL) error {
	return changeAccess(ctx, rq, acls, func(part []kafkawire.ACL) (fsm.Kind, any) {
		return fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: part}
	})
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

// changeAccess proposes ACL, quota or user changes, and waits once, until the local broker has applied them all. Several
// commands are proposed one after the other, so that an ALLOW cannot overtake the DENY that precedes it.
func changeAccess[T any](ctx context.Context, rq *Requests, changes []T, command func([]T) (fsm.Kind, any)) error {
	parts, err := splitBySize(changes, min(maxAccessBytes, rq.cfg.MaxBatchBytes/2))
	if err != nil {
		return err
	}
	if err := rq.forgetDeletedRules(ctx); err != nil {
		return err
	}
	var revision uint64
	for _, part := range parts {
		kind, body := command(part)
		r, err := rq.Submit(ctx, fsm.CatalogGroup, kind, body)
		if err != nil {
			return err
		}
		revision = r.Revision
	}
	return rq.awaitAccess(ctx, revision)
}

// splitBySize splits changes into parts with at most limit bytes of JSON. A larger change is a part of its own.
func splitBySize[T any](changes []T, limit int) (parts [][]T, _ error) {
	room := 0
	for _, c := range changes {
		encoded, err := json.Marshal(c)
		if err != nil {
			return nil, proxy.Errorf(kerr.InvalidRequest, "the change cannot be replicated: %v", err)
		}
		size := len(encoded) + len(",")
		if size > room {
			parts = append(parts, nil)
			room = limit
		}
		room -= size
		parts[len(parts)-1] = append(parts[len(parts)-1], c)
	}
	return parts, nil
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
		if g.Catalog.Access.ExcessDeleted() >= forgetAtOnce {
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
