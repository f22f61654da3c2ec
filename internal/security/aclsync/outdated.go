package aclsync

import (
	"context"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// outdatedUsers are the users whose last change the broker rejected, so that it may accept an old password. Immutable.
type outdatedUsers struct {
	run   <-chan struct{} // closed when the broker goes down: another may come up
	users map[kafkawire.User]bool
}

// OutdatedUsers returns the users whose logins must be rejected; do not modify the map. known is false if the running broker is
// not reconciled with up-to-date metadata in time.
func (e *Enforcer) OutdatedUsers(ctx context.Context) (_ map[kafkawire.User]bool, known bool) {
	if !e.cfg.Authenticates {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(ctx, aclsWait)
	defer cancel()
	if _, err := e.usersValidity.until.Wait(ctx, uint64(time.Since(e.made))); err != nil {
		return nil, false
	}
	for o := range watch.Changes(ctx, e.outdated.Changed) {
		if o != nil && !watch.Closed(o.run) {
			return o.users, true
		}
	}
	return nil, false
}
