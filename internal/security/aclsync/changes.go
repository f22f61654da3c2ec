package aclsync

import (
	"context"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
)

// sendChanges sends the broker the rules that have changed since the revision that it has, and lists nothing. It reports false if
// all rules must be compared instead. Whatever is unusual is left to that comparison, which alone reports findings.
func (e *Enforcer) sendChanges(ctx context.Context) bool {
	var changed *fsm.Access
	e.cfg.Catalog.Read(func(g *fsm.Group) {
		if e.last.continuesWith(g.Catalog.Access) {
			changed = g.Catalog.Access.ChangedSince(e.last.revision)
		}
	})
	if changed == nil || e.needsComparison(changed) {
		return false
	}

	s := new(*e.last)
	s.newAfter = s.revision
	s.outdated = make(map[kafkawire.User]bool) // the old map is published
	e.last = nil
	for _, send := range []func(context.Context, *fsm.Access, *comparison) error{e.sendChangedUsers, e.sendChangedACLs, e.sendChangedQuotas} {
		if err := send(ctx, changed, s); err != nil || len(s.found) > 0 {
			e.log.Debug("the broker may not have the last changes, so all ACLs, quotas and users are compared", "error", err)
			return false
		}
	}
	e.usersValidity.applied.Set(changed.Revision)
	e.aclsValidity.applied.Set(changed.Revision)
	e.complete(s, changed.Revision)
	return true
}

// needsComparison reports whether the last comparison knows too little about the broker for these changes, or would become wrong.
func (e *Enforcer) needsComparison(changed *fsm.Access) bool {
	last := e.last
	switch {
	case len(last.found) > 0:
	case (len(changed.ACLs) > 0 || e.cfg.Authorizes()) && !e.acls.Get().valid():
	case len(changed.Quotas) > 0 && !last.exempt:
	case outdates(last.Users, changed.Users, kafkawire.User.String):
	case outdates(last.ACLs, changed.ACLs, kafkawire.ACL.String):
	case outdates(last.Quotas, changed.Quotas, last.describeQuota):
	case unenforceable(slices.Collect(maps.Keys(changed.ACLs))) != "":
	default:
		return false
	}
	return true
}

// outdates reports whether changes need a new list of Holdings: the broker was not asked, or the catalog takes over a rule of the list.
func outdates[K comparable](names []string, changed map[K]fsm.Rule, describe func(K) string) bool {
	for k := range changed {
		if names == nil || isListed(names, k, describe) {
			return true
		}
	}
	return false
}

func (e *Enforcer) sendChangedUsers(ctx context.Context, changed *fsm.Access, s *comparison) error {
	if len(changed.Users) == 0 {
		return nil
	}
	return e.changeUsers(ctx, changed, nil, s)
}

func (e *Enforcer) sendChangedACLs(ctx context.Context, changed *fsm.Access, s *comparison) error {
	if len(changed.ACLs) == 0 {
		return nil
	}
	if err := e.changeACLs(ctx, changed, nil, s); err != nil {
		return err
	}

	known := *e.acls.Get() // it expires as before, because nothing was read
	if len(e.hostACLs) == 0 && len(s.found) == 0 && !e.hostACLs.lacksAny(slices.Collect(maps.Keys(changed.ACLs))) {
		known.hosts = hostrules.NewWithoutHosts(s.acls.list)
	} else {
		known.hosts = e.hostACLs.rules(s.acls.list(), changed, true, time.Now())
	}
	e.acls.Set(&known)
	return nil
}

func (e *Enforcer) sendChangedQuotas(ctx context.Context, changed *fsm.Access, s *comparison) error {
	if len(changed.Quotas) == 0 {
		return nil
	}
	return e.changeQuotas(ctx, changed, s)
}
