// Package access gives the local broker the ACLs and quotas of the catalog.
package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/watch"
	"lockstep/kafkawire"
)

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// compareAgain is how often the broker's ACLs and quotas are compared with the catalog although
// nothing changed. An operator may have changed them directly, or the broker may have executed
// an earlier process's change late.
const compareAgain = time.Minute

// Broker is the local broker's ACLs and quotas. Any goroutine may call its methods. They
// pass changes that the broker permanently refuses to refused, and return every other error.
type Broker interface {
	// WaitUp returns when the broker is reachable.
	WaitUp(ctx context.Context) error
	// ACLs returns broker.ErrNoAuthorizer if the broker has no authorizer.
	ACLs(ctx context.Context) ([]kafkawire.ACL, error)
	CreateACLs(ctx context.Context, acls []kafkawire.ACL, refused func(kafkawire.ACL, error)) error
	DeleteACLs(ctx context.Context, acls []kafkawire.ACL, refused func(kafkawire.ACL, error)) error
	Quotas(ctx context.Context) (map[kafkawire.Quota]float64, error)
	AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange, refused func(kafkawire.Quota, error)) error
}

// Catalog is the Raft group with the catalog.
type Catalog interface {
	// Read calls f with the state machine, which f must neither keep nor change.
	Read(f func(*fsm.Group))
	// CatalogChanged grows when the catalog changes.
	CatalogChanged() *watch.Index
}

// Config of an Enforcer.
type Config struct {
	Catalog Catalog
	Broker  Broker
	// BrokerChanged returns a channel that is closed when the broker next becomes reachable or
	// unreachable.
	BrokerChanged func() <-chan struct{}
	// Current returns when this node's catalog has every change that was acknowledged before
	// the call. It is called at the start: an older catalog could restore rights that were
	// revoked.
	Current func(ctx context.Context) error
	// User is the name by which this node authenticates to its broker, if it does.
	User   string
	Logger hclog.Logger
}

// Enforcer gives the local broker the catalog's ACLs and quotas, and removes those that the
// catalog has deleted. It compares the actual state with the desired one, so it may be
// interrupted anywhere and repeat any step. It leaves rules that the catalog does not know.
type Enforcer struct {
	cfg     Config
	log     hclog.Logger
	applied watch.Index
	cancel  context.CancelFunc // nil before Open
	wg      sync.WaitGroup

	said map[string]bool // warnings logged; only run uses it
}

// New returns an Enforcer that does nothing until Open.
func New(cfg Config) *Enforcer {
	return &Enforcer{cfg: cfg, log: cfg.Logger.Named("access"), said: make(map[string]bool)}
}

// Open starts to follow the catalog. It is called once.
func (a *Enforcer) Open() {
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	a.wg.Go(func() { a.run(ctx) })
}

// Close returns when no change is in flight. It may be called more than once.
func (a *Enforcer) Close() error {
	if a.cancel != nil {
		a.cancel()
	}
	a.wg.Wait()
	return nil
}

// Applied is the revision (fsm.Access) that the broker has.
func (a *Enforcer) Applied() *watch.Index { return &a.applied }

func (a *Enforcer) run(ctx context.Context) {
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		err := a.cfg.Current(ctx)
		if err == nil {
			break
		}
		a.log.Debug("the broker's ACLs and quotas stay as they are: the catalog may be old", "error", err)
		if !watch.Pause(ctx, backoff) {
			return
		}
	}
	timer := time.NewTimer(compareAgain)
	defer timer.Stop()
	backoff := minBackoff
	due := true
	for ctx.Err() == nil {
		brokerChanged := a.cfg.BrokerChanged()
		_, changed := a.cfg.Catalog.CatalogChanged().Changed()
		if due || a.revision() > a.applied.Get() {
			wait := compareAgain
			if err := a.enforce(ctx); err != nil {
				a.log.Debug("cannot bring the broker's ACLs and quotas in line yet", "error", err)
				wait, backoff = backoff, min(2*backoff, maxBackoff)
			} else {
				backoff = minBackoff
			}
			timer.Reset(wait)
		}
		due = false
		select {
		case <-changed:
		case <-brokerChanged:
			due = true
		case <-timer.C:
			due = true
		case <-ctx.Done():
		}
	}
}

func (a *Enforcer) revision() (r uint64) {
	a.cfg.Catalog.Read(func(g *fsm.Group) { r = g.Catalog.Access.Revision })
	return r
}

// enforce compares the broker with the catalog once, and removes the differences.
func (a *Enforcer) enforce(ctx context.Context) error {
	if err := a.cfg.Broker.WaitUp(ctx); err != nil {
		return err
	}
	var want *fsm.Access
	a.cfg.Catalog.Read(func(g *fsm.Group) { want = g.Catalog.Access.Clone() })
	// Quotas do not depend on ACLs that cannot be set.
	err := errors.Join(a.enforceACLs(ctx, want), a.enforceQuotas(ctx, want))
	if err == nil {
		a.applied.Set(want.Revision)
	}
	return err
}

// enforceACLs creates ACLs before it deletes any, in the order of the log. If one right
// replaces another, the client always has one.
func (a *Enforcer) enforceACLs(ctx context.Context, want *fsm.Access) error {
	if len(want.ACLs) == 0 {
		return nil
	}
	acls, err := a.cfg.Broker.ACLs(ctx)
	if errors.Is(err, broker.ErrNoAuthorizer) || errors.Is(err, broker.ErrUnsupported) {
		a.warnOnce("this node's broker takes no ACLs, other brokers' do", "error", err,
			"next", "give every broker the same authorizer (authorizer.class.name)")
		return nil
	}
	if err != nil {
		return err
	}
	has := make(map[kafkawire.ACL]bool, len(acls))
	for _, acl := range acls {
		has[acl] = true
	}
	var create, remove []kafkawire.ACL
	for _, acl := range byRevision(want.ACLs) {
		switch gone := want.ACLs[acl].Deleted; {
		case gone && has[acl]:
			remove = append(remove, acl)
		case !gone && !has[acl]:
			create = append(create, acl)
		}
	}
	refused := func(acl kafkawire.ACL, err error) {
		a.warnOnce("this node's broker refuses an ACL that the others have", "resource", acl.Name, "principal", acl.Principal, "error", err,
			"next", "compare the brokers' releases")
	}
	if len(create) > 0 {
		if err := a.cfg.Broker.CreateACLs(ctx, create, refused); err != nil {
			return err
		}
	}
	if len(remove) > 0 {
		if err := a.cfg.Broker.DeleteACLs(ctx, remove, refused); err != nil {
			return err
		}
	}
	if len(create)+len(remove) > 0 {
		a.log.Info("changed the broker's ACLs", "created", len(create), "deleted", len(remove), "revision", want.Revision)
	}
	return nil
}

// enforceQuotas first gives this node's own connections a very high quota. Otherwise a quota
// for all clients could slow down the applier.
func (a *Enforcer) enforceQuotas(ctx context.Context, want *fsm.Access) error {
	if len(want.Quotas) == 0 {
		return nil
	}
	has, err := a.cfg.Broker.Quotas(ctx)
	if errors.Is(err, broker.ErrUnsupported) {
		a.warnOnce("this node's broker takes no quotas, other brokers' do", "error", err, "next", "compare the brokers' releases")
		return nil
	}
	if err != nil {
		return err
	}
	unlimited := a.ownQuotas()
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
		a.warnOnce("this node's broker refuses a quota that the others have", "user", q.User, "client-id", q.Client, "error", err,
			"next", "compare the brokers' releases")
	}
	for _, changes := range [][]kafkawire.QuotaChange{own, clients} {
		if len(changes) == 0 {
			continue
		}
		if err := a.cfg.Broker.AlterQuotas(ctx, changes, refused); err != nil {
			return err
		}
	}
	if len(clients) > 0 {
		a.log.Info("changed the broker's quotas", "changed", len(clients), "revision", want.Revision)
	}
	return nil
}

// ownQuotas returns the quotas of this node's own connections, set as soon as there is any quota.
// The quota of a user and client id takes precedence over all others (ClientQuotaManager).
func (a *Enforcer) ownQuotas() (own []kafkawire.Quota) {
	user := cmp.Or(a.cfg.User, broker.Anonymous)
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"} {
		own = append(own, kafkawire.Quota{UserIs: kafkawire.NameGiven, User: user, ClientIs: kafkawire.NameGiven, Client: broker.ClientID, Key: key})
	}
	return own
}

// byRevision returns rules in the order in which they were made.
func byRevision[K comparable](rules map[K]fsm.Rule) []K {
	return slices.SortedFunc(maps.Keys(rules), func(x, y K) int { return cmp.Compare(rules[x].Revision, rules[y].Revision) })
}

// warnOnce logs a warning once per process.
func (a *Enforcer) warnOnce(msg string, args ...any) {
	key := fmt.Sprint(append([]any{msg}, args...)...)
	if len(a.said) > 1000 || a.said[key] {
		return
	}
	a.said[key] = true
	a.log.Warn(msg, args...)
}
