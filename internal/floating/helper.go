package floating

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
)

// Helper holds and releases the floating addresses of one machine, as its node asks.
type Helper struct {
	// Alive is called at least once a second while the helper works.
	Alive func()

	listener  net.Listener
	log       hclog.Logger
	addresses []*address
	claims    chan claim

	// Owned by Run.
	node   net.Conn // nil if none is connected
	order  order
	silent time.Duration // since the last order, without the time in which this process did not run
	told   conditions
}

// opener is openLink, or a stand-in for it.
type opener func(addr netip.Addr, claims chan<- claim) (l link, present bool, err error)

// NewHelper opens the socket, which only the process's user and group may use.
func NewHelper(cfg configs.Config, log hclog.Logger) (*Helper, error) {
	path := cfg.Floating.Socket
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("another helper has the socket %s: stop it first", path)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		_ = os.Remove(path) // a helper was killed; if this fails, so does Listen
	}

	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("floating.socket: %w; the unit lockstep-floating makes its directory", err)
	}
	if err := os.Chmod(path, 0o660); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return newHelper(cfg, ln, openLink, log), nil
}

func newHelper(cfg configs.Config, ln net.Listener, open opener, log hclog.Logger) *Helper {
	var ports []uint16
	for _, l := range cfg.Listeners {
		ports = append(ports, uint16(l.Port))
	}

	h := &Helper{Alive: func() {}, listener: ln, log: log, claims: make(chan claim, 64)}
	for _, a := range cfg.FloatingAddresses() {
		h.addresses = append(h.addresses, &address{addr: a.Address, own: a.Node == cfg.Node.ID, ports: ports, phase: free,
			log:  log.With("address", a.Address.String(), "of", a.Node),
			open: func() (link, bool, error) { return open(a.Address, h.claims) }})
	}
	return h
}

// Run works until ctx ends. It then gives up the other nodes' addresses, and the node's own unless the node still runs.
func (h *Helper) Run(ctx context.Context) {
	var parts sync.WaitGroup
	defer parts.Wait()
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()

	nodes, orders := make(chan net.Conn), make(chan order)
	parts.Go(func() { h.accept(serving, nodes) })
	defer h.listener.Close()
	defer h.end()

	h.keepWhatIsOwn()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for last := time.Now(); ; {
		select {
		case conn := <-nodes:
			h.connect(conn)
			parts.Go(func() {
				receive(serving, conn, orders)
				conn.Close()
			})
		case o := <-orders:
			h.follow(o)
		case c := <-h.claims:
			h.find(c.addr).claimed(time.Now(), c.by)
		case <-timer.C:
		case <-ctx.Done():
			return
		}

		now := time.Now()
		h.silent, last = h.silent+min(now.Sub(last), orderEvery), now
		timer.Reset(time.Until(h.step(now)))
		h.tell()
		h.Alive()
	}
}

func (h *Helper) accept(ctx context.Context, nodes chan<- net.Conn) {
	for {
		conn, err := h.listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) || !watch.Pause(ctx, orderEvery) {
				return
			}
			continue
		}

		select {
		case nodes <- conn:
		case <-ctx.Done():
			conn.Close()
			return
		}
	}
}

// keepWhatIsOwn gives a running node the time to connect to a helper that has restarted.
func (h *Helper) keepWhatIsOwn() {
	for _, a := range h.addresses {
		a.reopen(time.Now())
		if a.own && a.phase == held {
			h.order.Hold = append(h.order.Hold, a.addr)
		}
	}
}

func (h *Helper) find(addr netip.Addr) *address {
	return h.addresses[slices.IndexFunc(h.addresses, func(a *address) bool { return a.addr == addr })]
}

// connect replaces the node's connection. nil only ends it.
func (h *Helper) connect(conn net.Conn) {
	if h.node != nil {
		h.node.Close()
	}
	h.node = conn
}

func (h *Helper) follow(o order) {
	h.order, h.silent, h.told = o, 0, nil
	for _, a := range h.addresses {
		a.noteSleepers(time.Now(), o.Wake)
		if occupant, replaced := o.Occupants[a.addr]; replaced {
			a.lastOccupant = occupant
		}
	}
}

// step returns when it should be called again.
func (h *Helper) step(now time.Time) time.Time {
	if h.silent > patience {
		h.order = order{}
	}

	next := now.Add(orderEvery)
	for _, a := range h.addresses {
		due := a.step(now, slices.Contains(h.order.Hold, a.addr), slices.Contains(h.order.TakeBack, a.addr))
		if due.After(now) && due.Before(next) {
			next = due
		}
	}

	h.order.TakeBack = nil // it was true when the node sent it
	return next
}

// tell sends the addresses' conditions after each order, and at each change.
func (h *Helper) tell() {
	now := make(conditions)
	for _, a := range h.addresses {
		now[a.addr] = a.condition()
	}
	if h.node == nil || maps.Equal(now, h.told) {
		return
	}

	h.told = now
	if send(h.node, now) != nil {
		h.connect(nil)
	}
}

func (h *Helper) end() {
	now := time.Now()
	h.told = nil
	h.tell() // shows whether the node still runs
	nodeRuns := h.node != nil && h.silent <= patience
	h.connect(nil)

	for _, a := range h.addresses {
		if a.link == nil {
			continue
		}
		if a.phase != free && !(a.own && nodeRuns) {
			a.leave(now, "the helper stops")
		}
	}

	if slices.ContainsFunc(h.addresses, func(a *address) bool { return a.phase == leaving }) {
		watch.Pause(context.Background(), leaveAfter)
	}
	for _, a := range h.addresses {
		if a.phase == leaving {
			a.remove(now)
		}
		if a.link != nil {
			a.link.close()
		}
	}
}
