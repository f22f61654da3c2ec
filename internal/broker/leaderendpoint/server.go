package leaderendpoint

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// server joins the applier's sessions with the broker's connections.
type server struct {
	linger         time.Duration
	requestTimeout time.Duration
	log            hclog.Logger
	brokerID       atomic.Int32
	sessionWaits   chan struct{} // signalled when a session begins to wait; capacity 1

	mu       sync.Mutex // guards what follows, and all fetchers, partitions and sessions
	refusal  error      // why no session is opened; nil if they are
	fetchers map[*fetcher]struct{}
	fetched  map[partitionKey]*partition
	sessions map[partitionKey]*Session
	byName   map[partitionName]*Session

	waiting       map[*Session]struct{} // those that are not open yet
	lastWaitBegan time.Time
	obstacle      error // of the last attempt to get their leadership
}

type partitionKey struct {
	topic [16]byte
	index int32
}

type partitionName struct {
	topic string
	index int32
}

func newServer(cfg broker.Config) *server {
	return &server{linger: cfg.Linger, requestTimeout: cfg.RequestTimeout, log: cfg.Logger, sessionWaits: make(chan struct{}, 1), refusal: errBrokerDown,
		fetchers: make(map[*fetcher]struct{}), fetched: make(map[partitionKey]*partition),
		sessions: make(map[partitionKey]*Session), byName: make(map[partitionName]*Session), waiting: make(map[*Session]struct{})}
}

func (s *server) acceptSessions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = nil
	s.obstacle = nil
}

// refuseSessions also ends those that exist.
func (s *server) refuseSessions(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = cause
	for _, session := range s.sessions {
		session.end(cause)
	}
}

// Hurry sends all lingering batches now. It does not block.
func (e *Endpoint) Hurry() {
	s := e.server
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := range s.fetchers {
		if len(f.ready) > 0 {
			f.respondBy(atOnce)
		}
	}
}

// listener accepts the broker's connections.
type listener struct {
	address netip.AddrPort
	cancel  context.CancelFunc
	serving sync.WaitGroup
}

// acceptAgain is the pause after a failed accept, as when the process has no file descriptor left.
const acceptAgain = 100 * time.Millisecond

// listen binds a port on loopback. With 0, the system chooses one.
func (s *server) listen(ctx context.Context, listen func(context.Context, string) (net.Listener, error), port uint16) (*listener, error) {
	socket, err := listen(ctx, netip.AddrPortFrom(loopback, port).String())
	if err != nil {
		return nil, fmt.Errorf("listen for the broker: %w", err)
	}
	address, err := netip.ParseAddrPort(socket.Addr().String())
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}

	ctx, cancel := context.WithCancel(context.Background())
	l := &listener{address: address, cancel: cancel}
	l.serving.Go(func() {
		<-ctx.Done()
		socket.Close()
	})
	l.serving.Go(func() {
		for ctx.Err() == nil {
			conn, err := socket.Accept()
			if err != nil {
				watch.Pause(ctx, acceptAgain)
				continue
			}
			l.serving.Go(func() { s.serve(ctx, conn) })
		}
	})
	return l, nil
}

// close returns when all connections are closed. l may be nil.
func (l *listener) close() {
	if l != nil {
		l.cancel()
		l.serving.Wait()
	}
}
