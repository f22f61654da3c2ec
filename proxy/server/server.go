package server

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/quota"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/adminapi"
	"lockstep/proxy/client"
	"lockstep/proxy/fetchsession"
	"lockstep/proxy/groupapi"
	"lockstep/proxy/memory"
	"lockstep/proxy/shareapi"
	"lockstep/proxy/topicsettings"
	"lockstep/proxy/transactionapi"
)

// Server is the client side of a node. Call New, Listen and Serve, once each and in this order.
// Shutdown or Close ends it, from any goroutine and more than once.
type Server struct {
	cfg      Config
	cluster  proxy.Cluster
	producer proxy.Producer
	notices  *notices
	metrics  *metrics

	requests  *memory.Requests  // request bytes of all connections
	responses *memory.Responses // bytes of the broker's responses on their way to clients
	auto      *autoCreator
	quotas    *quota.Meter

	slots clientSlots

	settings topicsettings.Effective
	groups   *groupapi.API
	handlers map[int16]handler // by the key of the API

	openListener atomic.Bool // the broker has served an unauthenticated client

	stopCtx context.Context // done when the server is to end
	stop    context.CancelCauseFunc

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[*conn]struct{}
	wg        sync.WaitGroup // accept loops, connections, recheckCalls
}

// New makes a server. It opens nothing.
func New(cfg Config, cluster proxy.Cluster, producer proxy.Producer) (*Server, error) {
	if err := cfg.complete(); err != nil {
		return nil, fmt.Errorf("configure proxy: %w", err)
	}
	s := &Server{
		cfg: cfg, cluster: cluster, producer: producer,
		notices:   newNotices(cfg.Logger),
		metrics:   newMetrics(),
		requests:  memory.NewRequests(cfg.Limits.MaxInflightBytes, int64(cfg.Limits.MaxFrameBytes)),
		responses: memory.NewResponses(int64(cfg.Limits.MaxResponseBytes)),
		conns:     make(map[*conn]struct{}),
		settings:  topicsettings.Effective{Brokers: cfg.Brokers, NumPartitions: cfg.Topics.NumPartitions, MaxMessageBytes: cfg.Topics.MaxMessageBytes},
		groups:    groupapi.New(adminapi.CreateTopics),
		quotas:    quota.NewMeter(),
		slots:     clientSlots{items: client.NewItemSlots()},
	}
	s.metrics.traffic = newTraffic(cfg.Listeners)
	s.slots.fetchSessions = fetchsession.NewCache(cfg.Limits.FetchSessionBytes)
	s.slots.recent.departed = make(map[clientName]time.Time)
	s.slots.shares = shareapi.New(s.responses, cfg.Limits.FetchSessionBytes)
	s.handlers = s.newHandlers()
	s.stopCtx, s.stop = context.WithCancelCause(context.Background())
	s.auto = &autoCreator{ctx: s.stopCtx, create: s.autoCreate, wait: autoCreateWait, running: make(map[string]*creation)}
	return s, nil
}

// Listen binds every listener, or none. Clients can connect then. Serve serves them.
func (s *Server) Listen() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopCtx.Err() != nil {
		return ErrServerClosed
	}
	for _, l := range s.cfg.Listeners {
		ln, err := l.on().Listen(context.Background(), l.Addr)
		if err != nil {
			for _, open := range s.listeners {
				open.Close()
			}
			s.listeners = nil
			return fmt.Errorf("listen on %s for listener %s: %w", l.Addr, l.Name, err)
		}
		s.listeners = append(s.listeners, ln)
	}
	return nil
}

// Addrs returns the bound addresses, in the order of Config.Listeners; nil
// before Listen.
func (s *Server) Addrs() []net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	var addrs []net.Addr
	for _, ln := range s.listeners {
		addrs = append(addrs, ln.Addr())
	}
	return addrs
}

// Serve accepts clients until the server is closed, and returns ErrServerClosed
// then.
func (s *Server) Serve() error {
	early := &opening{limit: s.cfg.Limits.MaxConnections}
	s.mu.Lock()
	if s.stopCtx.Err() == nil {
		for i, ln := range s.listeners {
			s.wg.Go(func() { s.accept(ln, s.cfg.Listeners[i], early) })
		}
	}
	s.mu.Unlock()
	if s.cfg.Admission.AwaitOpening != nil {
		s.cfg.Admission.AwaitOpening(s.stopCtx)
	}
	early.release(s.admit)
	s.mu.Lock()
	s.slots.recent.opened = time.Now()
	if s.stopCtx.Err() == nil {
		for i, ln := range s.listeners {
			s.cfg.Logger.Info("serving kafka clients", "listener", s.cfg.Listeners[i].Name, "address", ln.Addr().String(), "broker", s.cfg.Upstream)
		}
		s.wg.Go(s.recheckCalls)
		s.wg.Go(s.releaseProducers)
		for _, r := range s.cfg.Admission.Refusals {
			s.wg.Go(func() { s.disconnectRefused(r) })
		}
		s.wg.Go(func() { transactionapi.Reconnect(s.stopCtx, s.cluster, s.clients) })
	}
	s.mu.Unlock()
	<-s.stopCtx.Done()
	return ErrServerClosed
}

// accept serves one listener until the server stops.
func (s *Server) accept(ln net.Listener, l Listener, early *opening) {
	for {
		nc, ok := s.nextClient(ln, l)
		if !ok {
			return
		}
		if !early.holds(nc, l) {
			s.admit(nc, l)
		}
	}
}

// nextClient reports false when the server stops. If accepting fails, because no file descriptor is left, it waits a
// little longer each time, as net/http does.
func (s *Server) nextClient(ln net.Listener, l Listener) (net.Conn, bool) {
	for range watch.Retries(s.stopCtx, 5*time.Millisecond, time.Second) {
		nc, err := ln.Accept()
		if err == nil {
			return nc, true
		}
		if s.stopCtx.Err() != nil {
			break
		}
		s.notices.warn("", "accept", "accepting a client failed; check the limit of open files", "listener", l.Name, "error", err)
	}
	return nil, false
}

// admit starts a connection unless its client is not allowed, or there are too many.
func (s *Server) admit(nc net.Conn, l Listener) {
	if l.Admits != nil && !l.Admits(nc.RemoteAddr()) {
		s.metrics.notAllowed.WithLabelValues(l.Name).Inc()
		// One line for a listener, not for each host: rejected clients may have any number of addresses.
		s.notices.warn("", "not allowed at "+l.Name, "refused a client: its address is not in allowed_clients", "listener", l.Name,
			"remote", nc.RemoteAddr().String())
		nc.Close()
		return
	}
	other, forwards := s.forwardTarget(nc.RemoteAddr(), l)

	s.mu.Lock()
	defer s.mu.Unlock()
	refuses := slices.ContainsFunc(s.cfg.Admission.Refusals, Refusal.holds) // under the lock, so that disconnectRefused misses no connection
	if s.cfg.Admission.Closed() {
		reset(nc)
		return
	}
	if refuses || s.stopCtx.Err() != nil {
		nc.Close()
		return
	}
	if len(s.conns)+s.slots.forwarded >= s.cfg.Limits.MaxConnections {
		s.slots.refusedConnection.Note()
		nc.Close()
		s.notices.warn("", "connections", "refused a client: too many connections", "listener", l.Name,
			"remote", nc.RemoteAddr().String(), "limit", s.cfg.Limits.MaxConnections)
		return
	}
	if forwards {
		s.slots.forwarded++
		s.wg.Go(func() {
			s.forward(nc, l, other)
			s.mu.Lock()
			s.slots.forwarded--
			s.mu.Unlock()
		})
		return
	}
	c := newConn(s, nc, l)
	s.conns[c] = struct{}{}
	s.wg.Go(func() {
		c.serve(l)
		s.mu.Lock()
		delete(s.conns, c)
		s.slots.recent.noteEnd(c)
		s.mu.Unlock()
	})
}

// recheckCalls aborts long polls at the broker whose partitions have lost their leader here, and keeps knownGaps current.
func (s *Server) recheckCalls() {
	for v := range watch.Changes(s.stopCtx, s.cluster.Changed) {
		s.slots.gaps.forgetUntrusted(v)
		for _, c := range s.snapshot() {
			c.Broker.Recheck(s.cluster.Changed())
		}
	}
}

func (s *Server) snapshot() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}

func (s *Server) clients() (all []*client.Conn) {
	for _, c := range s.snapshot() {
		all = append(all, &c.Conn)
	}
	return all
}

// Shutdown ends the server: it takes no new connection and no new request, ends long polls at once, and waits for
// commits in flight. Connections that are still busy when ctx ends are closed, and ctx's error is returned. All
// goroutines of the server have ended then.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.stop(ErrServerClosed)
	for _, ln := range s.listeners {
		ln.Close()
	}
	s.mu.Unlock()
	for _, c := range s.snapshot() {
		c.stop(ErrServerClosed)
	}
	gone := make(chan struct{})
	go func() {
		s.wg.Wait()
		s.auto.wg.Wait()
		close(gone)
	}()
	select {
	case <-gone:
		return nil
	case <-ctx.Done():
	}
	for _, c := range s.snapshot() {
		c.kill(ErrServerClosed)
	}
	<-gone
	return ctx.Err()
}

// Close is Shutdown without waiting for responses.
func (s *Server) Close() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.Shutdown(ctx) // its only error is that of ctx
	return nil
}

// autoCreate creates a topic with the defaults, as CreateTopics does for -1 partitions and
// replicas.
func (s *Server) autoCreate(ctx context.Context, name string) error {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	spec, wrong := adminapi.NewTopic(&s.settings, s.cluster.View(), &t)
	if wrong != nil {
		return wrong
	}
	if err := s.cfg.Admission.BeforeChange(); err != nil {
		return err
	}
	spec.Auto = true
	if err := s.cluster.CreateTopic(ctx, spec); err != nil {
		s.notices.warn("", "auto-create", "auto-creating a topic failed", "topic", name, "error", err)
		return err
	}
	if made := s.cluster.View().Topics.Named(name); made != nil { // it may have been adopted from a broker, empty
		spec.Partitions = int32(len(made.Partitions))
	}
	s.cfg.Logger.Info("auto-created topic", "topic", name, "partitions", spec.Partitions)
	return nil
}

// RedirectMembers gives members of consumer groups time to learn of the new coordinator. Call it between the leadership
// transfer and Shutdown.
func (s *Server) RedirectMembers(ctx context.Context) { s.groups.RedirectMembers(ctx) }
