package server

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/proxy/client"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
	"lockstep/proxy/transactionapi"
	"lockstep/proxy/upstream"
)

// conn is one client connection. Two goroutines own it: the reader reads requests and runs their handlers, and the
// writer sends the responses in request order (see slot). A handler that waits for a commit or for the broker finishes
// its slot from another goroutine.
type conn struct {
	client.Conn // Context is done when the connection takes no more work

	srv  *Server
	nc   net.Conn      // with TLS, if the listener has it
	raw  net.Conn      // nc without TLS
	br   *bufio.Reader // owned by the reader
	log  hclog.Logger
	work sync.WaitGroup // goroutines of requests, ended by Context

	cancel context.CancelCauseFunc // of Context
	deadCh chan struct{}           // closed when pending requests will get no response
	dead   sync.Once

	slots    chan *slot           // reader to writer, in request order; closed by the reader
	awaited  atomic.Pointer[slot] // what the writer waits for, nil while it does not
	budget   *memory.Budget       // this connection's request bytes
	lastDone atomic.Int64         // UnixNano of the last response
	inFlight atomic.Int32         // slots that the writer has not released

	// Owned by the reader.
	clientState clientState
	session     session
	mutedUntil  time.Time // by a quota; zero: not muted
	knowsTopics bool      // the client has had a Metadata response with topics
	earlier     earlier
}

func newConn(s *Server, raw net.Conn, l Listener) *conn {
	remote := raw.RemoteAddr().String()
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	limits := s.cfg.Limits
	c := &conn{
		srv:    s,
		raw:    raw,
		log:    s.cfg.Logger.With("remote", remote, "listener", l.Name),
		deadCh: make(chan struct{}),
		slots:  make(chan *slot, maxRequestsInFlight),
		budget: memory.NewBudget(limits.MaxInflightBytesPerConn),
	}
	c.setUpReading(l)
	c.Conn = client.Conn{
		Listener: l.Name, Remote: remote, Host: host, Cluster: s.cluster, Settings: &s.settings,
		BrokerTimeout: limits.UpstreamTimeout, ProbeTimeout: limits.ProbeTimeout,
		BrokerVersion: s.brokerVersion, Warn: s.notices.warn, Guard: c.guard, Stop: c.stop,
		Transactions: s.cfg.Transactions, Origin: transactionapi.NewOrigin(s.cfg.Transactions),
		Go: func(what string, fn func()) { c.work.Go(func() { c.guard(what, fn) }) },
	}
	from, _ := netip.ParseAddrPort(remote) // if that fails, every DENY ACL that names a host applies
	c.Permissions = rights.Client{Addr: from.Addr(), IsRelay: s.cfg.Admission.IsRelay, HostRules: s.cfg.HostRules, Offered: s.brokerOffers,
		Local: s.cfg.Admission.LocalBroker, ACLsChanged: s.cfg.Admission.ACLsChanged}
	c.Context, c.cancel = context.WithCancelCause(s.stopCtx)
	c.Broker = &upstream.Conn{Addr: cmp.Or(l.Upstream, s.cfg.Upstream), Dial: l.on().Dial, TLS: s.cfg.UpstreamTLS,
		Timeout: limits.UpstreamTimeout, MaxResponse: limits.MaxResponseBytes,
		Responses: s.responses.Budget, Own: memory.NewBudget(memory.MinFetch), Guard: c.guard, OnLost: func() { c.stop(upstream.ErrSessionLost) }}
	if standsIn := s.cfg.Admission.StandsIn; standsIn != nil && standsIn(c.raw.LocalAddr()) {
		c.clientState.standsIn = time.Now()
	}
	v, _ := s.cluster.Changed()
	c.clientState.refresh.told = v.SilentFailures
	if !l.SASL && !s.cfg.UpstreamLogin {
		c.session.login = loginOptional
	}
	return c
}

// serve runs the connection to its end.
func (c *conn) serve(l Listener) {
	var writer sync.WaitGroup
	writer.Go(c.writeLoop)
	err := c.secure(l)
	if err == nil {
		err = c.readLoop()
	}
	close(c.slots)
	if errors.Is(err, errClientGone) {
		c.kill(err)
	}
	// Long polls end now, so that a client that broke the protocol still gets its earlier responses before the connection
	// closes.
	c.Broker.Close(err)
	c.endMemoryPoll()
	writer.Wait()
	c.kill(err)
	c.Broker.Wait()
	c.work.Wait()
	c.srv.responses.Drop(&c.clientState.claim)
	c.srv.slots.fetchSessions.Close(&c.clientState.fetches.client)
	c.logClose(err)
}

// stop stops reading; requests that were read still get their responses. Any goroutine may call it.
func (c *conn) stop(cause error) {
	c.cancel(cause)
	c.nc.SetReadDeadline(time.Unix(1, 0)) // wakes the reader, which checks Context before it sets a deadline
	c.Broker.Close(cause)
}

// kill ends the connection at once. Any goroutine may call it.
func (c *conn) kill(cause error) {
	c.cancel(cause)
	c.dead.Do(func() { close(c.deadCh) })
	if errors.Is(cause, ErrServerClosed) {
		c.raw.Close() // closing TLS may wait for the client, one connection after the other
	}
	c.nc.Close()
	c.Broker.Close(cause)
}

// guard runs fn. A panic closes this connection alone.
func (c *conn) guard(what string, fn func()) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic while serving a request; connection closed, please report this",
				"api", what, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			c.kill(errPanic)
		}
	}()
	fn()
}
