package aclsync

import (
	"context"
	"sync/atomic"
	"time"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// A node that is partitioned from the leader of the catalog misses revoked permissions. So the broker's ACLs and users are
// trusted only under a lease, renewed when a majority confirms that they are up to date.

const (
	// LeaseTime is the lease's length. It outlasts several elections, so that clients notice none.
	LeaseTime = 10 * time.Second
	// confirmations is the number of renewals within one lease.
	confirmations = 10
)

// confirmation says that a revision includes every change that was acknowledged before asked.
type confirmation struct {
	asked    time.Time
	revision uint64
}

// validity is the lease of the broker's ACLs, or of its users.
type validity struct {
	applied watch.Index // the revision that the broker has
	until   watch.Index // in nanoseconds since the Enforcer was made
}

func (e *Enforcer) leaseValid(l *validity) bool { return uint64(time.Since(e.made)) < l.until.Get() }

// confirm keeps asking whether the catalog is current. Without authentication and authorization, once is enough.
func (e *Enforcer) confirm(ctx context.Context) {
	every := e.cfg.CurrentFor / confirmations
	for range watch.Polls(ctx, every) {
		for range watch.Retries(ctx, minBackoff, every) {
			err := e.confirmOnce(ctx)
			if err == nil {
				break
			}
			e.log.Debug("the catalog may be missing changes to ACLs, quotas and users", "error", err)
		}
	}
}

// confirmOnce records that the catalog is current, unless an earlier confirmation is enough.
func (e *Enforcer) confirmOnce(ctx context.Context) error {
	if e.confirmed.Get() != nil && !e.checksClients() {
		return nil
	}
	asked := time.Now()
	if err := e.cfg.Current(ctx); err != nil {
		return err
	}
	e.confirmed.Set(&confirmation{asked, e.revision()})
	return nil
}

func (e *Enforcer) checksClients() bool { return e.cfg.Authenticates || e.cfg.Authorizes() }

// renew extends a validity at each confirmation, once the broker has its revision.
func (e *Enforcer) renew(ctx context.Context, l *validity) {
	for c := range watch.Changes(ctx, e.confirmed.Changed) {
		if c != nil {
			if _, err := l.applied.Wait(ctx, c.revision); err != nil {
				return
			}
			l.until.Set(uint64(c.asked.Sub(e.made) + e.cfg.CurrentFor))
		}
	}
}

// awaitConfirmation reports false if ctx ends before the first confirmation.
func (e *Enforcer) awaitConfirmation(ctx context.Context) bool {
	return watch.Until(ctx, e.confirmed.Changed, func(c *confirmation) bool { return c != nil })
}

// unconfirmed returns the problem of a node whose ACLs and users have expired for lack of a confirmation.
func (e *Enforcer) unconfirmed() []finding.Finding {
	if c := e.confirmed.Get(); c == nil || time.Since(c.asked) < e.cfg.CurrentFor || !e.checksClients() {
		return nil
	}
	return []finding.Finding{finding.New(finding.ACLsUnconfirmed, "it authorizes no request and no SCRAM login, because its catalog "+
		"may be missing changes to ACLs and users")}
}

// appliedRevision is the revision that the broker has, with the time at which it got it.
type appliedRevision struct {
	watch.Index
	since atomic.Pointer[confirmation] // nil before the first comparison
}

func (a *appliedRevision) note(revision uint64) {
	if known := a.since.Load(); known == nil || known.revision != revision {
		a.since.Store(&confirmation{time.Now(), revision})
	}
	a.Set(revision)
}

// SettledFor reports whether the broker has had the catalog's ACLs, quotas and users for some time. What it has said about a client
// within that time is then still true, as far as changes through a node are concerned.
func (e *Enforcer) SettledFor(d time.Duration) bool {
	known := e.applied.since.Load()
	return known != nil && time.Since(known.asked) >= d && known.revision == e.revision()
}
