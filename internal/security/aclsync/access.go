// Package aclsync reconciles the local broker's ACLs, quotas and SCRAM users with the catalog, and reads back the host ACLs and
// quotas that the node enforces itself.
package aclsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/security/quota"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

const minBackoff = 20 * time.Millisecond

// reconcileInterval is the time between two comparisons of all rules. An operator or a delayed request may have altered the broker.
const reconcileInterval = 5 * time.Second

// Broker is the local broker's ACLs, quotas and users. Any goroutine may call its methods. They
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
	Users(ctx context.Context) ([]kafkawire.User, error)
	AlterUsers(ctx context.Context, changes []kafkawire.UserChange, refused func(kafkawire.User, error)) error
}

// Catalog is the Raft group with the catalog.
type Catalog interface {
	// Read calls f with the state machine, which f must neither keep nor change.
	Read(f func(*fsm.Group))
	// CatalogChanged advances when the catalog changes.
	CatalogChanged() *watch.Index
}

// Config of an Enforcer.
type Config struct {
	Catalog Catalog
	Broker  Broker
	// BrokerChanged returns a channel that is closed when the broker next goes up or down.
	BrokerChanged func() <-chan struct{}
	// BrokerUp reports whether the broker is reachable.
	BrokerUp func() bool
	// Authorizes reports whether the broker may have an authorizer. If not, its ACLs are not read.
	Authorizes func() bool
	// NoACLs says that the broker's authorizer has no ACLs, and cannot be asked for them.
	NoACLs bool
	// Current returns nil if this node's catalog has every change of ACLs, quotas and users that was acknowledged before
	// the call. An older catalog could restore or keep permissions that were revoked.
	Current func(ctx context.Context) error
	// User is the name by which this node authenticates to its broker, if it does.
	User string
	// Authenticates means that clients may log in. If not, and the catalog has no users, the broker's users are not read.
	Authenticates bool
	// Keys are those of scram.key_file.
	Keys Keys

	// Peers returns the other nodes with a broker, and Call runs HandleCall on one, with a timeout.
	Peers func() []int32
	Call  func(ctx context.Context, node int32, payload []byte) ([]byte, error)

	Interval   time.Duration // 0: reconcileInterval; shorter in tests
	CurrentFor time.Duration // 0: LeaseTime; shorter in tests
	Logger     hclog.Logger
}

// Enforcer gives the local broker the catalog's ACLs, quotas and users, and removes those that the
// catalog has deleted. It sends each change as it comes. At intervals, and whenever it is in doubt, it compares the actual state
// with the desired one, so it may be interrupted anywhere and repeat any step. It leaves rules that the catalog does not know.
type Enforcer struct {
	cfg     Config
	log     hclog.Logger
	applied appliedRevision

	acls   watch.Value[*knownACLs] // nil before the first comparison
	quotas atomic.Pointer[quota.Table]

	aclsChanged atomic.Pointer[time.Time] // nil before the first change

	made                        time.Time
	confirmed                   watch.Value[*confirmation] // the newest; nil before the first
	aclsValidity, usersValidity validity
	outdated                    watch.Value[*outdatedUsers] // nil before the first comparison

	compared atomic.Pointer[comparison]
	peers    watch.Value[map[int32]*Holdings]
	lacking  watch.Value[[]finding.Finding]

	// Only syncLoop uses these.
	warned   map[string]bool // warnings logged
	hostACLs hostACLs
	written  written
	last     *comparison // nil unless the last attempt to change the broker ended without an error
}

// New returns an Enforcer that does nothing until Run.
func New(cfg Config) *Enforcer {
	cfg.Interval = cmp.Or(cfg.Interval, reconcileInterval)
	cfg.CurrentFor = cmp.Or(cfg.CurrentFor, LeaseTime)
	return &Enforcer{cfg: cfg, made: time.Now(), log: cfg.Logger.Named("access"), warned: make(map[string]bool), hostACLs: make(hostACLs)}
}

// Run follows the catalog until ctx ends, and returns when no change is in flight. It is called once.
func (e *Enforcer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { e.syncLoop(ctx) })
	wg.Go(func() { e.confirm(ctx) })
	wg.Go(func() { e.renew(ctx, &e.aclsValidity) })
	wg.Go(func() { e.renew(ctx, &e.usersValidity) })
	wg.Go(func() { e.compareWithPeers(ctx) })
	wg.Wait()
}

// Applied is the revision of the catalog's ACLs, quotas and users (fsm.Access) that the broker has.
func (e *Enforcer) Applied() *watch.Index { return &e.applied.Index }

func (e *Enforcer) syncLoop(ctx context.Context) {
	if !e.awaitConfirmation(ctx) {
		return
	}
	timer := time.NewTimer(e.cfg.Interval)
	defer timer.Stop()
	backoff := minBackoff
	due := true
	for ctx.Err() == nil {
		brokerChanged := e.cfg.BrokerChanged()
		_, changed := e.cfg.Catalog.CatalogChanged().Changed()
		if !due && e.revision() > e.applied.Get() {
			e.awaitRestOfRequest(ctx)
			due = !e.sendChanges(ctx)
		}
		if due {
			wait := e.cfg.Interval
			if err := e.enforce(ctx); err != nil {
				e.log.Debug("cannot synchronize the broker's ACLs and quotas yet", "error", err)
				wait = backoff
				backoff = min(2*backoff, e.cfg.Interval)
			} else {
				backoff = minBackoff
			}
			timer.Reset(wait)
		}
		select {
		case <-changed:
			due = watch.Closed(brokerChanged) // both may be ready, and the next round watches a new channel
		case <-brokerChanged:
			due = true
		case <-timer.C:
			due = true
		case <-ctx.Done():
		}
	}
}

func (e *Enforcer) revision() (r uint64) {
	e.cfg.Catalog.Read(func(g *fsm.Group) { r = g.Catalog.Access.Revision })
	return r
}

// enforce compares the broker with the catalog once, and removes the differences.
func (e *Enforcer) enforce(ctx context.Context) error {
	if err := e.cfg.Broker.WaitUp(ctx); err != nil {
		return err
	}
	s := &comparison{run: e.cfg.BrokerChanged(), newAfter: math.MaxUint64}
	var want *fsm.Access
	e.cfg.Catalog.Read(func(g *fsm.Group) {
		s.source = g.Catalog.Access
		want = s.source.Clone()
	})
	if e.last.continuesWith(s.source) {
		s.newAfter = e.last.revision
	}
	e.last = nil

	err := e.enforceUsers(ctx, want, s)
	if err == nil {
		e.outdated.Set(&outdatedUsers{s.run, s.outdated})
		e.usersValidity.applied.Set(want.Revision)
	} else if !e.acls.Get().valid() { // do not publish the ACLs first: that admits clients
		return err
	}
	ofACLs := e.enforceACLs(ctx, want, s)
	if ofACLs == nil {
		e.aclsValidity.applied.Set(want.Revision)
	}
	// A failure with users, ACLs or quotas does not stop the other two.
	err = errors.Join(err, ofACLs, e.enforceQuotas(ctx, want, s))
	if err != nil {
		e.compared.Store(s)
		return err
	}
	e.complete(s, want.Revision)
	return nil
}

// complete publishes that the broker has a revision.
func (e *Enforcer) complete(s *comparison, revision uint64) {
	s.whole = true
	s.revision = revision
	e.last = s
	e.compared.Store(s)
	e.applied.note(revision)
}

// toSend returns the rules that are new or that differ on the broker, in the order in which they were made. A new rule is sent
// whatever the broker has listed, because a listing may lack the change that the broker has confirmed just before.
func toSend[K comparable](rules map[K]fsm.Rule, s *comparison, differs func(K, fsm.Rule) bool) (keys []K) {
	for k, rule := range rules {
		if s.isNew(rule) || differs(k, rule) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(x, y K) int { return cmp.Compare(rules[x].Revision, rules[y].Revision) })
	return keys
}

// warnOnce logs a warning once per process.
func (e *Enforcer) warnOnce(msg string, args ...any) {
	key := fmt.Sprint(append([]any{msg}, args...)...)
	if len(e.warned) > 1000 || e.warned[key] {
		return
	}
	e.warned[key] = true
	e.log.Warn(msg, args...)
}
