package server

import (
	"cmp"
	"context"
	"strings"
	"time"

	"lockstep/internal/security/quota"
	"lockstep/internal/sys/watch"
	"lockstep/proxy/shareapi"
)

// anonymousUser is Kafka's user for a client without a login and without a certificate.
const anonymousUser = "ANONYMOUS"

// throttle counts a Produce against the client's quota, and returns its throttle time. As in Kafka the request is
// served at once, and the connection's next one waits (KIP-219).
func (r *request) throttle() int32 {
	table := r.c.srv.cfg.Quotas()
	if table == nil {
		return 0
	}
	return r.mute(r.c.srv.quotas.Record(table, r.quotaClient(table), len(r.frame), time.Now()))
}

// shareQuota is throttle for a ShareFetch. The response's size is known only later, so it throttles the next request.
func (r *request) shareQuota() shareapi.Quota {
	meter := r.c.srv.quotas
	table := r.c.srv.cfg.Quotas()
	who := r.quotaClient(table)
	who.Consumes = true
	return shareapi.Quota{ThrottleMillis: r.mute(meter.Record(table, who, 0, time.Now())), Count: func(bytes int) { meter.Record(table, who, bytes, time.Now()) }}
}

func (r *request) quotaClient(table *quota.Table) (who quota.Client) {
	if r.ClientID != nil {
		who.ID = *r.ClientID
	}
	if table.HasUsers() {
		who.User = r.user()
	}
	return who
}

func (r *request) mute(wait time.Duration) (ms int32) {
	if wait > 0 {
		r.c.mutedUntil = time.Now().Add(wait)
		r.c.srv.metrics.throttled.Add(wait.Seconds())
	}
	return int32(wait.Milliseconds())
}

// user returns the name of the client's principal, "" if the broker does not tell.
func (r *request) user() string {
	principal, err := r.May().Principal(r.Context)
	r.NoteBroker(err)
	if _, name, known := strings.Cut(principal, ":"); known || !r.c.session.anonymous() {
		return name
	}
	return anonymousUser
}

// awaitUnmuted waits out the throttle time before the next request is read, so that the request holds no memory meanwhile. As in
// Kafka, a connection that is muted for longer than the idle timeout is closed.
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
