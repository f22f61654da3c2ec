package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"lockstep/internal/sys/watch"
)

// Appender holds the connection over which committed batches are appended to the local broker. Safe for use by many
// goroutines.
//
// It does not bound memory: a session keeps queued batches until the broker has responded. The caller bounds how many
// bytes it queues.
type Appender struct {
	cfg    Config
	ctx    context.Context // ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // dials and the goroutines of sessions
	doubts chan struct{}  // see Doubts; capacity 1

	mu      sync.Mutex
	session *Session     // nil before the first dial
	dial    *pendingDial // nil if no dial is in progress
	closed  bool
	mode    AppendMode
}

// pendingDial is a dial that any number of callers wait for.
type pendingDial struct {
	done    chan struct{} // closed when session or err is set
	session *Session
	err     error
}

// NewAppender returns an Appender. The first call of Session connects.
func NewAppender(cfg Config) *Appender {
	a := &Appender{cfg: cfg.WithDefaults(), doubts: make(chan struct{}, 1)}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// Session returns the live connection. If there is none, it dials; concurrent callers
// share one dial.
//
// Only one session keeps the order of a partition's batches. So the owner of a partition
// keeps its session until Session.Done is closed, and reads the log end again before it
// appends over the next one.
func (a *Appender) Session(ctx context.Context) (*Session, error) {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return nil, ErrClosed
	}
	if a.session != nil && !watch.Closed(a.session.lost) {
		defer a.mu.Unlock()
		return a.session, nil
	}
	d := a.dial
	if d == nil {
		d = &pendingDial{done: make(chan struct{})}
		a.dial = d
		a.wg.Go(func() { a.connect(d) })
	}
	a.mu.Unlock()

	select {
	case <-d.done:
		return d.session, d.err
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for a broker connection: %w", context.Cause(ctx))
	}
}

// connect dials for every caller that waits for d. The Appender bounds the dial, not
// the context of the first caller.
func (a *Appender) connect(d *pendingDial) {
	d.session, d.err = a.open()

	a.mu.Lock()
	a.dial = nil
	if d.err == nil {
		a.session = d.session
		d.session.mode = a.mode
	}
	if a.closed {
		a.failLocked(ErrClosed)
	}
	a.mu.Unlock()
	close(d.done)
}

func (a *Appender) open() (*Session, error) {
	c, err := dial(a.ctx, &a.cfg)
	if err != nil {
		if a.ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", ErrClosed, err)
		}
		return nil, err
	}
	s, err := newSession(&a.cfg, c)
	if err != nil {
		c.close()
		return nil, err
	}
	s.doubts = a.doubts
	a.wg.Go(s.writeLoop)
	a.wg.Go(s.readLoop)
	return s, nil
}

// Drop ends the session. Outstanding appends get ErrConnLost or ErrNotSent, and the next call of Session dials. Call Drop when
// the broker does not respond on another connection: the session would notice only after Config.RequestTimeout. Any goroutine
// may call it, also from a callback.
func (a *Appender) Drop(cause error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failLocked(fmt.Errorf("%w: %w", ErrUnreachable, cause))
}

// failLocked ends the session, if there is one. The caller holds mu.
func (a *Appender) failLocked(cause error) {
	if a.session != nil {
		a.session.fail(cause)
	}
}

// errModeChanged ends a session that uses the previous mode.
var errModeChanged = errors.New("the append mode changed")

// SetMode sets the append mode. It ends a session that uses another one.
func (a *Appender) SetMode(m AppendMode) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mode != m {
		a.mode = m
		a.failLocked(errModeChanged)
	}
}

// Close ends the session and returns when its goroutines have ended. By then every
// outstanding append has had its callback. Do not call it from such a callback.
// Idempotent.
func (a *Appender) Close() error {
	a.mu.Lock()
	a.closed = true
	a.failLocked(ErrClosed)
	a.mu.Unlock()
	a.cancel()
	a.wg.Wait()
	return nil
}
