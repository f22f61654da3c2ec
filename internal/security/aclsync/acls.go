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
	var acls []kafkawire.ACL
	err := broker.ErrNoAuthorizer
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
		s.acls = heldACLs{listed: acls}
		if err := e.changeACLs(ctx, want, acls, s); err != nil {
			return err
		}
		acls = s.acls.list()
		s.acls = heldACLs{listed: acls}
		s.ACLs = direct(slices.Values(acls), want.ACLs, kafkawire.ACL.String)
	}
	if named := unenforceable(acls); named != "" {
		s.report(finding.New(finding.HostACLs, "its broker sees every client at the node's address, so these ACLs do not work as written and may lock clients out: %s", named))
	}
	e.acls.Set(&knownACLs{hosts: e.hostACLs.rules(acls, want, asked, time.Now()), read: read, run: s.run})
	return nil
}

// changeACLs creates ACLs before it deletes any, in the order of the log: if one permission replaces another, the client
// always has one. listed is what the broker has just listed, and may be nil if all of want is new. s.acls gets the changes.
func (e *Enforcer) changeACLs(ctx context.Context, want *fsm.Access, listed []kafkawire.ACL, s *comparison) error {
	has := setOf(listed)
	var create, remove []kafkawire.ACL
	for _, acl := range toSend(want.ACLs, s, func(acl kafkawire.ACL, rule fsm.Rule) bool { return has[acl] == rule.Deleted }) {
		if want.ACLs[acl].Deleted {
			remove = append(remove, acl)
		} else {
			create = append(create, acl)
		}
	}
	if len(create)+len(remove) == 0 {
		return nil
	}

	// Enforce a host's DENY before the broker gets a new ALLOW.
	if k := e.acls.Get(); len(create) > 0 && k.valid() && (e.hostACLs.lacksAny(create) || e.hostACLs.lacksAny(listed)) {
		e.acls.Set(&knownACLs{hosts: e.hostACLs.rules(s.acls.list(), want, false, time.Now()), read: k.read, run: k.run})
	}
	refused, err := e.sendACLs(ctx, create, remove)
	if err != nil {
		return err
	}

	var refusals []string
	for _, acl := range slices.Concat(create, remove) {
		held := !want.ACLs[acl].Deleted
		if refused[acl] {
			held = !held
			refusals = append(refusals, acl.String())
		}
		s.acls.changes = append(s.acls.changes, aclChange{acl, held})
	}
	if len(refusals) > 0 {
		s.report(finding.New(finding.AccessRefused, "its broker refuses to create or delete these ACLs: %s", joinFirst(refusals)))
	}
	if len(create)+len(remove) > len(refusals) {
		e.log.Info("changed the broker's ACLs", "created", len(create), "deleted", len(remove), "revision", want.Revision)
	}
	return nil
}

// sendACLs returns the ACLs that the broker refuses to create or to delete.
func (e *Enforcer) sendACLs(ctx context.Context, create, remove []kafkawire.ACL) (map[kafkawire.ACL]bool, error) {
	defer func() { e.aclsChanged.Store(new(time.Now())) }() // also after an error, because the outcome is then unknown
	refused := make(map[kafkawire.ACL]bool)
	note := func(acl kafkawire.ACL, err error) {
		refused[acl] = true
		e.warnOnce("this node's broker refuses an ACL that the others have", "resource", acl.Name, "principal", acl.Principal, "error", err,
			"next", "compare the brokers' releases")
	}

	if len(create) > 0 {
		if err := e.cfg.Broker.CreateACLs(ctx, create, note); err != nil {
			return nil, err
		}
	}
	if len(remove) > 0 {
		if err := e.cfg.Broker.DeleteACLs(ctx, remove, note); err != nil {
			return nil, err
		}
	}
	return refused, nil
}

// heldACLs are the broker's ACLs. Changes are only appended, so a copy stays as it is, and any goroutine may list it.
type heldACLs struct {
	listed  []kafkawire.ACL
	changes []aclChange // since the listing
}

type aclChange struct {
	acl  kafkawire.ACL
	held bool
}

// list returns the ACLs, which the caller must not change.
func (h heldACLs) list() []kafkawire.ACL {
	if len(h.changes) == 0 {
		return h.listed
	}
	has := setOf(h.listed)
	for _, c := range h.changes {
		if c.held {
			has[c.acl] = true
		} else {
			delete(has, c.acl)
		}
	}
	return slices.Collect(maps.Keys(has))
}

func setOf[K comparable](keys []K) map[K]bool {
	set := make(map[K]bool, len(keys))
	for _, k := range keys {
		set[k] = true
	}
	return set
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
