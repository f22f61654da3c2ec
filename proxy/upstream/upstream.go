// Package upstream is the connection to the local broker that each client connection has for itself, so that the
// broker's authorizer sees the client's principal.
package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/memory"
)

var (
	// ErrUnreachable is the cause when the broker cannot be dialled.
	ErrUnreachable = errors.New("broker is unreachable")
	// ErrLost is the cause when the connection to the broker broke or the broker took too long.
	ErrLost = errors.New("connection to the broker was lost")
	// ErrGarbage is the cause when the broker's response does not fit the request.
	ErrGarbage = errors.New("broker sent an unexpected response")
	// ErrLeadershipLost is the cause when a poll was ended because this node no longer leads one of
	// its partitions.
	ErrLeadershipLost = errors.New("leadership of a polled partition was lost")
	// ErrSessionLost is the cause when the connection with the client's SASL session is gone. On
	// another one the broker would not know the client.
	ErrSessionLost = errors.New("authenticated connection to the broker was lost")
)

// IsFault reports whether the broker failed. Otherwise the node itself ended
// the call: at shutdown, after leadership was lost, or because the client is gone.
func IsFault(err error) bool {
	return errors.Is(err, ErrUnreachable) || errors.Is(err, ErrLost) || errors.Is(err, ErrGarbage)
}

// Call is one request to the broker and what to do with its response.
type Call struct {
	// Frame is the whole request without its length. The correlation id in it is overwritten.
	Frame []byte

	// Timeout is how long the broker may take once every earlier call of the connection is done: Kafka serves them in
	// order.
	Timeout time.Duration

	// LostBy reports whether a new View makes waiting for the response pointless. Nil: never. Any
	// goroutine may call it.
	LostBy func(*proxy.View) bool

	// Done is called exactly once, with the response without its length and the memory that it
	// holds, or with an error. The goroutine that reads from the broker calls it, or Send if it
	// could send nothing.
	Done func(resp []byte, mem *memory.Hold, err error)

	// Internal marks the node's own request. A short response to it bypasses the memory budgets to avoid a deadlock: a response
	// for the client may hold all of the budget while it waits for this one.
	Internal bool

	// Poll marks a request that only reads, so nothing is lost if the broker never receives it.
	Poll bool

	// Offer, if not nil, may stream a large response instead of Done getting it. The goroutine that reads from the broker calls
	// it with the response's first bytes (without the length) and total size. It returns true if the client's writer will read
	// the rest, and otherwise has no side effects.
	Offer func(head []byte, size int, rest *Stream) bool

	corr int32 // set by the link
}

// Conn is a client connection's way to the broker: at most one TCP connection at a time, dialled when
// it is needed.
type Conn struct {
	Addr        string
	Dial        func(ctx context.Context, addr string) (net.Conn, error)
	TLS         *tls.Config                  // nil: plaintext
	Timeout     time.Duration                // to dial, and without progress of a streamed response
	MaxResponse int                          // bytes
	Responses   *memory.Budget               // of all connections
	Own         *memory.Budget               // of this one
	OnLost      func()                       // called when a connection with a SASL session is gone
	Guard       func(what string, fn func()) // recovers panics of callbacks

	dialMu sync.Mutex // held while dialling, so that there is one link

	mu            sync.Mutex
	current       *link
	dialled       int  // counts the links
	authenticated bool // never dial again
	closedBy      error
	wg            sync.WaitGroup
}

// Send passes a call to the broker. It blocks until the broker's socket has taken the bytes, which
// slows the client down.
func (u *Conn) Send(ctx context.Context, c *Call) {
	l, err := u.link(ctx)
	if err == nil {
		err = l.send(c)
	}
	if err != nil {
		c.Done(nil, nil, err)
	}
}

// Waiting returns how many calls wait for the broker.
func (u *Conn) Waiting() int {
	l := u.newest()
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pending)
}

// Busy reports whether the client waits for a response of the broker.
func (u *Conn) Busy() bool {
	l := u.newest()
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.passing || slices.ContainsFunc(l.pending, func(c *Call) bool { return !c.Internal })
}

// Link returns the number of the live TCP connection, counted from 1, or 0 if there is none.
func (u *Conn) Link() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.current == nil || u.current.isDead() {
		return 0
	}
	return u.dialled
}

// newest returns the newest connection to the broker, which may be dead, or nil.
func (u *Conn) newest() *link {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.current
}

// link returns the live connection, dialling it if there is none.
func (u *Conn) link(ctx context.Context) (*link, error) {
	u.dialMu.Lock()
	defer u.dialMu.Unlock()
	u.mu.Lock()
	if l := u.current; l != nil && !l.isDead() {
		u.mu.Unlock()
		return l, nil
	}
	if err := u.refuseLocked(); err != nil {
		u.mu.Unlock()
		return nil, err
	}
	u.mu.Unlock()

	timeout := min(u.Timeout, dialTimeout)
	dctx, done := context.WithTimeout(ctx, timeout)
	nc, err := u.Dial(dctx, u.Addr)
	done()
	if err != nil {
		return nil, u.connectError(ctx, "dial", err)
	}
	socket := nc
	if u.TLS != nil {
		hctx, done := context.WithTimeout(ctx, timeout)
		secured := tls.Client(nc, u.TLS)
		err := secured.HandshakeContext(hctx)
		done()
		if err != nil {
			nc.Close()
			return nil, u.connectError(ctx, "tls handshake with", err)
		}
		nc = secured
	}
	lctx, cancel := context.WithCancelCause(context.Background())
	l := &link{nc: nc, socket: socket, conn: u, ctx: lctx, cancel: cancel}
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := u.refuseLocked(); err != nil {
		cancel(err)
		nc.Close()
		return nil, err
	}
	u.current = l
	u.dialled++
	u.wg.Go(func() {
		l.readLoop()
		u.mu.Lock()
		lost := u.authenticated
		u.mu.Unlock()
		if lost {
			u.OnLost()
		}
	})
	return l, nil
}

// connectError blames the broker unless the caller has cancelled the attempt. A deadline that passes does count against the broker.
func (u *Conn) connectError(ctx context.Context, step string, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: %s %s: %w", ErrUnreachable, step, u.Addr, err)
}

// dialTimeout bounds the wait for a broker on the same machine or beside it.
const dialTimeout = 5 * time.Second

func (u *Conn) refuseLocked() error {
	if u.closedBy != nil {
		return u.closedBy
	}
	if u.authenticated && u.current != nil {
		return ErrSessionLost
	}
	return nil
}

// MarkAuthenticated pins Conn to its current TCP connection, which holds the SASL session: it never redials.
func (u *Conn) MarkAuthenticated() {
	u.mu.Lock()
	u.authenticated = true
	l := u.current
	u.mu.Unlock()
	if l == nil || l.isDead() { // it died before it was marked
		u.OnLost()
	}
}

// Abort ends the TCP connection, so that every waiting call fails with cause.
func (u *Conn) Abort(cause error) {
	if l := u.newest(); l != nil {
		l.abort(cause)
	}
}

// Close is Abort, and every later call fails with cause, too.
func (u *Conn) Close(cause error) {
	u.mu.Lock()
	if u.closedBy == nil {
		u.closedBy = cause
	}
	u.mu.Unlock()
	u.Abort(cause)
}

// Wait returns when no goroutine reads from the broker any more. Close has been called.
func (u *Conn) Wait() { u.wg.Wait() }

// Recheck closes the TCP connection if a pending call's LostBy is true for v. It does nothing if v has been replaced, because v
// may then predate the call; the caller repeats the check with the newer View.
func (u *Conn) Recheck(v *proxy.View, replaced <-chan struct{}) {
	if l := u.newest(); l != nil && l.anyLostBy(v) && !watch.Closed(replaced) {
		l.abort(ErrLeadershipLost)
	}
}

// maxInternalResponse bounds a response that bypasses the memory budgets; see Call.Internal.
const maxInternalResponse = 4 << 10
