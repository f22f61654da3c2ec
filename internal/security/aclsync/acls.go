package aclsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

const (
	// aclsValid is how long cached ACLs are used if they cannot be read again.
	aclsValid = time.Minute
	// aclsWait is how long a client waits for the first comparison with a broker that has come up.
	aclsWait = 2 * time.Second
)

// knownACLs caches the broker's ACLs as of the last reconciliation. It is immutable.
type knownACLs struct {
	hosts *hostrules.Rules
	read  time.Time
	run   <-chan struct{} // closed when the broker goes down: it may come back from a backup
}

func (k *knownACLs) valid() bool {
	return k != nil && !watch.Closed(k.run) && time.Since(k.read) < aclsValid
}

// HostRules returns the per-host ACL rules while the broker's ACLs are known to match the cluster's. Otherwise it returns nil,
// because the broker may allow a request on a deleted ALLOW or a missing DENY.
func (e *Enforcer) HostRules(ctx context.Context) *hostrules.Rules {
	if k := e.acls.Get(); k.valid() && e.leaseValid(&e.aclsValidity) {
		return k.hosts
	}
	ctx, cancel := context.WithTimeout(ctx, aclsWait)
	defer cancel()
	for {
		k, changed := e.acls.Changed()
		_, renewed := e.aclsValidity.until.Changed()
		switch {
		case k.valid() && e.leaseValid(&e.aclsValidity):
			return k.hosts
		case !e.cfg.BrokerUp():
			return nil
		case !e.cfg.Authorizes(): // the broker turned out to have no authorizer
			return new(hostrules.Rules)
		}
		select {
		case <-changed:
		case <-renewed:
		case <-ctx.Done():
			return nil
		}
	}
}

// ACLsChanged returns when this node last changed its broker's ACLs, or the zero time. It advances before Applied does.
func (e *Enforcer) ACLsChanged() time.Time {
	if at := e.aclsChanged.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// enforceACLs reconciles the broker's ACLs, and publishes the result for HostRules.
func (e *Enforcer) enforceACLs(ctx context.Context, want *fsm.Access, s *comparison) error {
	if len(want.ACLs) == 0 && !e.cfg.Authorizes() {
		e.acls.Set(e.acls.Get()) // wakes HostRules
		return nil
	}
	read := time.Now()
	acls, err := []kafkawire.ACL(nil), broker.ErrNoAuthorizer
	if !e.cfg.NoACLs {
		acls, err = e.cfg.Broker.ACLs(ctx)
	}
	asked := err == nil
	switch {
	case errors.Is(err, broker.ErrNoAuthorizer), errors.Is(err, broker.ErrUnsupported):
		if slices.ContainsFunc(slices.Collect(maps.Values(want.ACLs)), func(r fsm.Rule) bool { return !r.Deleted }) {
			const next = "give every broker the same authorizer (authorizer.class.name)"
			e.warnOnce("this node's broker does not accept ACLs, but other brokers do", "error", err, "next", next)
			s.report(finding.New(finding.AuthorizerMissing, "its broker does not accept ACLs, and the cluster has some").As(finding.Warning))
		}
	case err != nil:
		if broker.IsPermanent(err) && !e.acls.Get().valid() {
			s.report(finding.New(finding.AccessRefused, "it serves no client, because it cannot read its broker's ACLs (%v)", err).
				WithNext("make Lockstep's user one of the broker's super.users"))
		}
		return err
	default:
		if acls, err = e.changeACLs(ctx, want, acls, s); err != nil {
			return err
		}
		s.ACLs = direct(slices.Values(acls), want.ACLs, kafkawire.ACL.String)
	}
	if named := unenforceable(acls); named != "" {
		s.report(finding.New(finding.HostACLs, "its broker sees every client at the node's address, so these ACLs do not work as written and may lock clients out: %s", named))
	}
	e.acls.Set(&knownACLs{hosts: e.hostACLs.rules(acls, want, asked, time.Now()), read: read, run: s.run})
	return nil
}

// changeACLs creates ACLs before it deletes any, in the order of the log: if one permission replaces another, the client
// always has one. It returns the broker's ACLs afterwards.
func (e *Enforcer) changeACLs(ctx context.Context, want *fsm.Access, acls []kafkawire.ACL, s *comparison) ([]kafkawire.ACL, error) {
	has := make(map[kafkawire.ACL]bool, len(acls))
	for _, acl := range acls {
		has[acl] = true
	}
	var create, remove []kafkawire.ACL
	for _, acl := range byRevision(want.ACLs) {
		switch gone := want.ACLs[acl].Deleted; {
		case gone && has[acl]:
			remove = append(remove, acl)
			delete(has, acl)
		case !gone && !has[acl]:
			create = append(create, acl)
			has[acl] = true
		}
	}
	if k := e.acls.Get(); len(create) > 0 && k.valid() { // enforce a host's DENY before the broker gets a new ALLOW
		e.acls.Set(&knownACLs{hosts: e.hostACLs.rules(acls, want, false, time.Now()), read: k.read, run: k.run})
	}
	var refusals []string
	refused := func(acl kafkawire.ACL, err error) {
		refusals = append(refusals, acl.String())
		delete(has, acl)
		if want.ACLs[acl].Deleted {
			has[acl] = true
		}
		e.warnOnce("this node's broker refuses an ACL that the others have", "resource", acl.Name, "principal", acl.Principal, "error", err,
			"next", "compare the brokers' releases")
	}
	if len(create)+len(remove) > 0 {
		defer func() { e.aclsChanged.Store(new(time.Now())) }() // also after an error, because the outcome is then unknown
	}
	if len(create) > 0 {
		if err := e.cfg.Broker.CreateACLs(ctx, create, refused); err != nil {
			return nil, err
		}
	}
	if len(remove) > 0 {
		if err := e.cfg.Broker.DeleteACLs(ctx, remove, refused); err != nil {
			return nil, err
		}
	}
	if len(refusals) > 0 {
		s.report(finding.New(finding.AccessRefused, "its broker refuses to create or delete these ACLs: %s", joinFirst(refusals)))
	}
	if len(create)+len(remove) > len(refusals) {
		e.log.Info("changed the broker's ACLs", "created", len(create), "deleted", len(remove), "revision", want.Revision)
	}
	return slices.Collect(maps.Keys(has)), nil
}

// unenforceable lists the host ACLs that cannot work because the broker sees every client at the node's address.
func unenforceable(acls []kafkawire.ACL) string {
	var named []string
	for _, acl := range acls {
		if hostrules.Problem(acl) != "" {
			named = append(named, acl.String())
		}
	}
	return joinFirst(named)
}
