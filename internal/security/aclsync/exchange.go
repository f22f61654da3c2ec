package aclsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/finding"
	"lockstep/kafkawire"
)

// Direct describes users, ACLs or quotas that were set directly on the local broker, and that a replacement would lack.
type Direct struct {
	Names   string // some of them; empty if there are none
	Unknown error  // why the broker could not be queried
}

// OnlyHere asks the local broker for the users, ACLs and quotas that the catalog does not know. The node's own user and
// quotas are left out. After an error the call may be retried.
func (e *Enforcer) OnlyHere(ctx context.Context) (users, acls, quotas Direct, _ error) {
	var known *fsm.Access
	e.cfg.Catalog.Read(func(g *fsm.Group) { known = g.Catalog.Access.Clone() })
	var again []error
	found := func(names []string, err error) Direct {
		if err != nil && !broker.IsPermanent(err) {
			again = append(again, err)
		}
		return Direct{joinFirst(names), err}
	}
	if e.cfg.Authenticates {
		has, err := e.cfg.Broker.Users(ctx)
		has = slices.DeleteFunc(has, func(u kafkawire.User) bool { return u.Name == e.cfg.User })
		users = found(direct(slices.Values(has), known.Users, kafkawire.User.String), err)
	}
	if !e.cfg.NoACLs && e.cfg.Authorizes() {
		has, err := e.cfg.Broker.ACLs(ctx)
		if !errors.Is(err, broker.ErrNoAuthorizer) && !errors.Is(err, broker.ErrUnsupported) {
			acls = found(direct(slices.Values(has), known.ACLs, kafkawire.ACL.String), err)
		}
	}
	has, err := e.cfg.Broker.Quotas(ctx)
	for _, q := range e.ownQuotas() {
		delete(has, q)
	}
	quotas = found(direct(maps.Keys(has), known.Quotas, kafkawire.Quota.String), err)
	return users, acls, quotas, errors.Join(again...)
}

// Complete returns nil if the running broker has all of the cluster's users, ACLs and quotas.
func (e *Enforcer) Complete() error {
	s := e.compared.Load()
	if !s.current() || !s.whole || e.applied.Get() < e.revision() {
		return errors.New("the broker does not have the cluster's ACLs, quotas and SCRAM users yet")
	}
	if problems, _ := finding.Messages(s.found); len(problems) > 0 {
		return fmt.Errorf("this node says: %s", strings.Join(problems, "; "))
	}
	inForce := false
	e.cfg.Catalog.Read(func(g *fsm.Group) {
		inForce = slices.ContainsFunc(slices.Collect(maps.Values(g.Catalog.Access.ACLs)), func(r fsm.Rule) bool { return !r.Deleted })
	})
	if inForce && s.ACLs == nil && !e.cfg.NoACLs {
		return errors.New("the cluster has ACLs, and the broker does not accept them: give it the others' authorizer.class.name, and restart it")
	}
	return nil
}
