package aclsync

import (
	"context"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// outdatedUsers are those whose last change the broker did not take. It may have an earlier password
// of theirs, or have them although they were deleted. The value is immutable.
type outdatedUsers struct {
	run   <-chan struct{} // closed when the broker goes down: another may come up
	users map[kafkawire.User]bool
}

// OutdatedUsers returns the users that the broker must not authenticate. The caller must not change them. It reports
// false if the running broker is not compared with a current catalog before ctx ends.
func (a *Enforcer) OutdatedUsers(ctx context.Context) (_ map[kafkawire.User]bool, known bool) {
	if !a.cfg.Authenticates {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(ctx, aclsWait)
	defer cancel()
	if _, err := a.usersValidity.until.Wait(ctx, uint64(time.Since(a.made))); err != nil {
		return nil, false
	}
	for {
		o, changed := a.outdated.Changed()
		if o != nil && !watch.Closed(o.run) {
			return o.users, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, false
		}
	}
}
