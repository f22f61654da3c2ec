package server

import (
	"cmp"
	"context"
	"strings"
	"time"

	"lockstep/internal/quota"
	"lockstep/internal/watch"
)

// anonymousUser is Kafka's user for a client without a login and without a certificate.
const anonymousUser = "ANONYMOUS"

// throttle counts a Produce against the client's quota, and returns its throttle time. As in Kafka
// the request is served and answered, and the connection's next one waits (KIP-219).
func (r *request) throttle() int32 {
	c, table := r.c, r.c.srv.cfg.Quotas()
	if table == nil {
		return 0
	}
	var who quota.Client
	if r.ClientID != nil {
		who.ID = *r.ClientID
	}
	if table.HasUsers() {
		who.User = r.user()
	}
	now := time.Now()
	wait := c.srv.produced.Record(table, who, len(r.frame), now)
	if wait > 0 {
		c.mutedUntil = now.Add(wait)
		c.srv.metrics.throttled.Add(wait.Seconds())
	}
	return int32(wait.Milliseconds())
}

// user returns the name of the client's principal, "" if the broker does not tell.
func (r *request) user() string {
	principal, err := r.May().Principal(r.Context)
	r.NoteBroker(err)
	if _, name, told := strings.Cut(principal, ":"); told || !r.c.session.anonymous() {
		return name
	}
	return anonymousUser
}

// awaitUnmuted lets the throttle time pass before the next request is read, so that it holds no
// memory meanwhile. A connection that is muted for longer than an idle one may be is closed, as by Kafka.
func (c *conn) awaitUnmuted() error {
	if c.mutedUntil.IsZero() {
		return nil
	}
	watch.Pause(c.Context, min(time.Until(c.mutedUntil), c.srv.cfg.Limits.IdleTimeout))
	if time.Now().Before(c.mutedUntil) {
		return cmp.Or(context.Cause(c.Context), errClientIdle)
	}
	c.mutedUntil = time.Time{}
	return nil
}
