package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxIdle is how long a connection may be idle and still be used. After that, caller dials
// instead of finding out whether the broker has closed it.
const maxIdle = 30 * time.Second

// connectionReuse says whether a request may use a connection that was kept, and may have died since.
type connectionReuse uint8

const (
	reuseAndRepeat connectionReuse = iota // if the connection is dead, the request is sent again
	reuseIfAlive                          // the connection is probed first, and the request is never sent again
	reuseNever
)

// sending says how a request is sent.
type sending struct {
	reuse connectionReuse
	asked time.Time // when its timeout began
	// withdrawn, unless it is nil, is called when the connection is ready. If it reports true, the request fails with errWithdrawn.
	withdrawn func() bool
}

var errWithdrawn = errors.New("the request is no longer wanted")

// caller sends one request at a time over a connection that it keeps. It implements
// kmsg.Requestor for requests that the broker may execute twice: if a kept connection turns
// out to be dead, caller repeats the request. Safe for use by many goroutines.
type caller struct {
	cfg    *Config
	ctx    context.Context // ended by close, with cause ErrClosed
	cancel context.CancelCauseFunc
	queues []interface{ Wait() } // of the shared requests that use it; set before the first call
	sem    chan struct{}         // one token; its holder owns the fields below
	conn   *conn
	usedAt time.Time // of the last response
}

func newCaller(cfg *Config) *caller {
	c := &caller{cfg: cfg, sem: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c
}

// Request implements kmsg.Requestor.
func (c *caller) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.call(ctx, sending{reuse: reuseAndRepeat, asked: time.Now()}, req)
}

// once is a caller for requests that the broker must not execute twice. It uses a new
// connection for each and never repeats one.
type once struct{ *caller }

// Request implements kmsg.Requestor.
func (o once) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return o.call(ctx, sending{reuse: reuseNever, asked: time.Now()}, req)
}

func (c *caller) call(ctx context.Context, how sending, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancelCause := context.WithCancelCause(ctx)
	defer cancelCause(nil)
	defer context.AfterFunc(c.ctx, func() { cancelCause(ErrClosed) })()

	// The wait needs no timer: the requests ahead have earlier deadlines.
	select {
	case c.sem <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the broker connection: %w", context.Cause(ctx))
	}
	defer func() { <-c.sem }()

	ctx, cancel := context.WithDeadline(ctx, c.deadline(how.asked))
	defer cancel()
	if c.ctx.Err() != nil {
		return nil, ErrClosed
	}
	if c.conn != nil && !c.mayReuse(ctx, how.reuse) {
		c.drop()
	}
	mayRepeat := c.conn != nil && how.reuse == reuseAndRepeat
	resp, err := c.try(ctx, how, req)
	if err != nil && mayRepeat && c.conn == nil && ctx.Err() == nil {
		resp, err = c.try(ctx, how, req)
	}
	return resp, err
}

// mayReuse reports whether a request may be sent over the kept connection. The token of c.sem is held.
func (c *caller) mayReuse(ctx context.Context, reuse connectionReuse) bool {
	if reuse == reuseNever || time.Since(c.usedAt) > maxIdle {
		return false
	}
	if reuse == reuseAndRepeat {
		return true
	}

	// A probe proves as much as a new connection, without the handshakes of TLS and SASL.
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ProbeTimeout)
	defer cancel()
	_, err := c.conn.apiVersions(ctx, 0)
	return err == nil
}

// deadline gives a request its whole time after the broker's last response. Otherwise each request of a long queue would
// expire just after it was sent, and take the connection with it. The token of c.sem is held.
func (c *caller) deadline(asked time.Time) time.Time {
	if c.usedAt.After(asked) {
		asked = c.usedAt
	}
	return asked.Add(c.cfg.RequestTimeout)
}

// try sends a request in the highest version that the broker has. If the connection fails, c.conn is nil afterwards. The token
// of c.sem is held.
func (c *caller) try(ctx context.Context, how sending, req kmsg.Request) (kmsg.Response, error) {
	if c.conn == nil {
		conn, err := dial(ctx, c.cfg)
		if err != nil {
			return nil, err
		}
		c.conn = conn
	}
	if how.withdrawn != nil && how.withdrawn() {
		return nil, errWithdrawn
	}
	version, err := c.conn.versions.pick(kmsg.Key(req.Key()))
	if err != nil {
		return nil, err
	}
	req.SetVersion(version)
	resp, err := c.conn.call(ctx, req)
	if errors.Is(err, ErrUnsupported) { // the connection is still usable
		return nil, err
	}
	if err != nil {
		c.drop()
		return nil, fmt.Errorf("%w: %w", ErrConnLost, err)
	}
	c.usedAt = time.Now()
	return resp, nil
}

func (c *caller) drop() {
	if c.conn != nil {
		c.conn.close()
		c.conn = nil
	}
}

// close fails the requests that are in progress or queued, and closes the connection. Idempotent.
func (c *caller) close() {
	c.cancel(ErrClosed)
	c.sem <- struct{}{}
	c.drop()
	<-c.sem
	for _, q := range c.queues {
		q.Wait()
	}
}
