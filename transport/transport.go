package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/lookup"
)

// MaxMessage is the largest request in bytes.
const MaxMessage = 24 << 20

// MaxResponse is the largest response in bytes. It has room for the largest batch.
const MaxResponse = 32 << 20

// Config describes the internode port of one node.
type Config struct {
	// Self is what this node sends in every handshake.
	Self Hello

	// Describe, which may be nil, fills in the fields of a Hello that change while the node runs.
	Describe func(*Hello)

	// Unlisted, which may be nil, is called for a caller that passes every check but is not in Peers. If it returns true and the
	// Gate agrees, the caller may call MethodJoin and nothing else. It must not block.
	Unlisted func(Hello) bool

	// Listen is the address to bind, host:port.
	Listen string

	// Peers holds host:port of every node by node id, this one included. Each dial looks the
	// host up again, and falls back on its last addresses. SetPeer changes the address of a node later.
	Peers map[int32]string

	// TLS turns on mutual TLS 1.3; nil means plaintext. It is called for each connection, and its
	// result must require a client certificate.
	TLS func() *tls.Config

	// Network makes the connections; nil is TCP.
	Network Network

	// Logger may be nil.
	Logger hclog.Logger
}

// limits are variables because tests reduce them.
type limits struct {
	handshake time.Duration // from the TCP connection to the exchanged Hellos
	ping      time.Duration // the dialling side of a call connection sends something at least this often
	idle      time.Duration // a call connection that receives nothing for longer is closed
	write     time.Duration // a connection is closed if one write takes longer
	message   int           // bytes of the largest request
	response  int           // bytes of the largest response

	// handlers that may run for one connection. Further calls are refused with ErrBusy,
	// never queued: two nodes that call each other would wait for each other. See callSlots.
	handlers int
}

func defaultLimits() limits {
	return limits{handshake: 5 * time.Second, ping: 3 * time.Second, idle: 10 * time.Second, write: 10 * time.Second,
		message: MaxMessage, response: MaxResponse, handlers: maxHandlers}
}

// Gate decides which peers get a stream. Admit is called in every handshake, incoming and
// outgoing, after this package checked cluster id, number of groups, node id and
// certificate. Any goroutine may call it, and it must not block. The peer receives the text
// of its error. After an admission is withdrawn, call DropPeer.
type Gate interface {
	Admit(peer Hello, raftStream bool) error
}

// Handler serves one call in its own goroutine. ctx ends when the caller gives up, the
// connection ends or the transport closes. The handler must return soon after, because Close
// waits for it. It owns the payload, and must not change its response later. The caller
// receives the text of an error in a *RemoteError.
type Handler func(ctx context.Context, from Hello, payload []byte) ([]byte, error)

// Transport is one node's internode port: Raft streams and calls, in both directions. All
// methods may be called from any goroutine.
type Transport struct {
	cfg      Config
	limits   limits
	gate     Gate
	log      hclog.Logger
	reg      *registry
	dialer   *lookup.Dialer
	warnings *warningThrottle

	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc

	recovery atomic.Int32 // see SetRecovery

	mu       sync.Mutex // guards what follows
	port     port
	closed   bool
	peers    map[int32]string
	links    map[int32]*link
	failures map[int32]DialFailure
	groups   map[uint32]*GroupTransport
	handlers map[uint8]Handler
}

// port is the bound internode port.
type port struct {
	listener net.Listener
	serving  bool
}

// New makes a transport that does nothing yet.
func New(cfg Config, gate Gate) *Transport {
	if cfg.Network == nil {
		cfg.Network = tcp{}
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	peers := make(map[int32]string)
	maps.Copy(peers, cfg.Peers)
	ctx, cancel := context.WithCancel(context.Background())
	t := &Transport{
		cfg:      cfg,
		limits:   defaultLimits(),
		gate:     gate,
		log:      cfg.Logger,
		reg:      &registry{conns: make(map[*conn]struct{})},
		warnings: newWarningThrottle(),
		ctx:      ctx,
		cancel:   cancel,
		peers:    peers,
		links:    make(map[int32]*link),
		failures: make(map[int32]DialFailure),
		groups:   make(map[uint32]*GroupTransport),
		handlers: make(map[uint8]Handler),
	}
	t.dialer = lookup.New(lookup.Config{Network: cfg.Network, Verified: true, InUse: t.connectedAddresses, Of: "peers", Logger: cfg.Logger})
	return t
}

// Open binds the port and starts to accept peers. Call it once, after Handle.
func (t *Transport) Open() error {
	if err := t.listen(); err != nil {
		return err
	}
	return t.serve()
}

// listen checks the configuration and binds the port.
func (t *Transport) listen() error {
	if t.gate == nil {
		return errors.New("listen: a gate is required")
	}
	if err := t.cfg.Self.validate(); err != nil {
		return fmt.Errorf("listen: own hello: %w", err)
	}
	if _, err := encodeHello(t.cfg.Self); err != nil {
		return fmt.Errorf("listen: own hello: %w", err)
	}
	ln, err := t.cfg.Network.Listen(t.ctx, t.cfg.Listen)
	if err != nil {
		return fmt.Errorf("listen for peers on %s: %w", t.cfg.Listen, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		_ = ln.Close()
		return fmt.Errorf("listen: %w", ErrClosed)
	}
	t.port.listener = ln
	return nil
}

// serve starts to accept peers on the bound port, and returns.
func (t *Transport) serve() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return fmt.Errorf("serve: %w", ErrClosed)
	}
	t.port.serving = true
	ln := t.port.listener
	t.wg.Go(func() { t.acceptLoop(ln) })
	t.dialer.Open()
	return nil
}

// Close closes the port, every connection and the Raft transports, and waits for the
// goroutines of this package, running handlers included. All callers wait.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	ln := t.port.listener
	t.mu.Unlock()

	if ln != nil {
		_ = ln.Close()
	}
	// Connections close before contexts end. Otherwise a handler could still send the
	// error that the end of its context caused as a response.
	t.reg.closeAll()
	t.cancel()
	t.wg.Wait()
	t.dialer.Close()
	return nil
}

// spawn runs f in a goroutine that Close waits for. It returns false after Close began.
func (t *Transport) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.wg.Go(f)
	return true
}

// Handle registers the handler of a method. It panics on a second handler for the method, or
// after Open.
func (t *Transport) Handle(method uint8, h Handler) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, dup := t.handlers[method]; dup || t.port.serving {
		panic(fmt.Sprintf("transport: handler for method %d registered twice or after Open", method))
	}
	t.handlers[method] = h
}

// SetPeer sets the address of a node. It closes the connections to another address.
func (t *Transport) SetPeer(node int32, addr string) {
	t.mu.Lock()
	old := t.peers[node]
	t.peers[node] = addr
	t.mu.Unlock()
	if old != "" && old != addr {
		t.DropPeer(node)
	}
}

// peerAddr is the current address of a node.
func (t *Transport) peerAddr(node int32) (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	addr, ok := t.peers[node]
	if !ok {
		return "", fmt.Errorf("node %d: %w", node, ErrUnknownPeer)
	}
	return addr, nil
}

// self is the Hello of this node.
func (t *Transport) self() Hello {
	h := t.cfg.Self
	h.Handlers = t.limits.handlers
	h.Recovery = max(h.Recovery, int16(t.recovery.Load()))
	if t.cfg.Describe != nil {
		t.cfg.Describe(&h)
	}
	return h
}

// SetRecovery raises Hello.Recovery, and closes every connection so that the peers get the new Hello.
func (t *Transport) SetRecovery(number int16) {
	t.recovery.Store(int32(number))
	t.reg.closeWhere(func(*conn) bool { return true })
}

// DropPeer closes every connection with a node, in both directions. The Gate decides whether
// the node may connect again.
func (t *Transport) DropPeer(node int32) {
	n := t.reg.closeWhere(func(c *conn) bool { return c.node == node })
	if n > 0 {
		t.log.Info("closed connections of peer", "node", node, "connections", n)
	}
}

// DisableRaft closes every Raft stream and refuses new ones until the process ends; calls still work. It is for a node whose disk
// hangs: its heartbeats would keep the others from electing a new leader.
func (t *Transport) DisableRaft() {
	n := t.reg.disableRaft()
	t.log.Error("raft streams disabled on this node; fix the cause, then restart the node", "connections", n)
}
