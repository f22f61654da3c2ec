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

// Helper adds and removes the floating addresses of one machine, as its node requests.
type Helper struct {
	// OnProgress is called at least once a second while Run makes progress.
	OnProgress func()

	listener  net.Listener
	log       hclog.Logger
	addresses []*address
	claims    chan claim

	// Owned by Run.
	nodeConn   net.Conn // nil if the node is not connected
	request    helperRequest
	requestAge time.Duration // the time since the last request, without any time during which this process was frozen
	lastStatus helperStatus
}

// opener is the type of openLink, which tests replace.
type opener func(addr netip.Addr, claims chan<- claim) (l link, present bool, err error)

// NewHelper opens the socket, which only the process's user and group may use.
func NewHelper(cfg configs.Config, log hclog.Logger) (*Helper, error) {
	path := cfg.Floating.Socket
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("another helper is listening on %s: stop that helper first", path)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		_ = os.Remove(path) // left by a killed helper; if this fails, Listen fails too
	}

	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("floating.socket: %w; the unit lockstep-floating normally creates the socket's directory", err)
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

	h := &Helper{OnProgress: func() {}, listener: ln, log: log, claims: make(chan claim, 64)}
	for _, a := range cfg.FloatingAddresses() {
		h.addresses = append(h.addresses, &address{addr: a.Address, isOwn: a.Node == cfg.Node.ID, ports: ports, phase: free,
			log:  log.With("address", a.Address.String(), "of", a.Node),
			open: func() (link, bool, error) { return open(a.Address, h.claims) }})
	}
	return h
}

// Run serves the node until ctx ends. It then releases all addresses, except the node's own if the node is still running.
func (h *Helper) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()

	nodes := make(chan net.Conn)
	requests := make(chan helperRequest)
	workers.Go(func() { h.accept(serving, nodes) })
	defer h.listener.Close()
	defer h.shutDown()

	h.keepAddressUntilNodeReconnects()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for last := time.Now(); ; {
		select {
		case conn := <-nodes:
			h.setNodeConn(conn)
			workers.Go(func() {
				receive(serving, conn, requests)
				conn.Close()
			})
		case req := <-requests:
			h.applyRequest(req)
		case c := <-h.claims:
			h.find(c.addr).handleClaim(time.Now(), c.mac)
		case <-timer.C:
		case <-ctx.Done():
			return
		}

		now := time.Now()
		h.requestAge += min(now.Sub(last), requestInterval)
		last = now
		timer.Reset(time.Until(h.step(now)))
		h.sendStatus()
		h.OnProgress()
	}
}

func (h *Helper) accept(ctx context.Context, nodes chan<- net.Conn) {
	for {
		conn, err := h.listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) || !watch.Pause(ctx, requestInterval) {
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

// keepAddressUntilNodeReconnects keeps the node's own address across a restart of the helper, for at most responseTimeout.
func (h *Helper) keepAddressUntilNodeReconnects() {
	for _, a := range h.addresses {
		a.reopen(time.Now())
		if a.isOwn && a.phase == held {
			h.request.WantedAddrs = append(h.request.WantedAddrs, a.addr)
		}
	}
}

func (h *Helper) find(addr netip.Addr) *address {
	return h.addresses[slices.IndexFunc(h.addresses, func(a *address) bool { return a.addr == addr })]
}

// setNodeConn closes the current connection to the node, and replaces it. conn may be nil.
func (h *Helper) setNodeConn(conn net.Conn) {
	if h.nodeConn != nil {
		h.nodeConn.Close()
	}
	h.nodeConn = conn
}

func (h *Helper) applyRequest(req helperRequest) {
	h.request = req
	h.requestAge = 0
	h.lastStatus = nil
	for _, a := range h.addresses {
		a.scheduleReset(time.Now(), req.StaleConns)
		if occupant, replaced := req.Occupants[a.addr]; replaced {
			a.lastOccupant = occupant
		}
	}
}

// step does the work that is due for every address, and returns when it should be called again.
func (h *Helper) step(now time.Time) time.Time {
	if h.requestAge > responseTimeout {
		h.request = helperRequest{}
	}

	next := now.Add(requestInterval)
	for _, a := range h.addresses {
		due := a.step(now, slices.Contains(h.request.WantedAddrs, a.addr), slices.Contains(h.request.TakeBackAddrs, a.addr))
		if due.After(now) && due.Before(next) {
			next = due
		}
	}

	h.request.TakeBackAddrs = nil // use the list only once, because it skips the probes and may soon be stale
	return next
}

// sendStatus sends the status of all addresses to the node, after each request and whenever the status changes.
func (h *Helper) sendStatus() {
	status := make(helperStatus)
	for _, a := range h.addresses {
		status[a.addr] = a.status()
	}
	if h.nodeConn == nil || maps.Equal(status, h.lastStatus) {
		return
	}

	h.lastStatus = status
	if send(h.nodeConn, status) != nil {
		h.setNodeConn(nil)
	}
}

func (h *Helper) shutDown() {
	now := time.Now()
	h.lastStatus = nil
	h.sendStatus() // a failed write shows that the node has stopped
	nodeRuns := h.nodeConn != nil && h.requestAge <= responseTimeout
	h.setNodeConn(nil)

	for _, a := range h.addresses {
		if a.link == nil {
			continue
		}
		if a.phase != free && !(a.isOwn && nodeRuns) {
			a.startRelease(now, "the helper is stopping")
		}
	}

	if slices.ContainsFunc(h.addresses, func(a *address) bool { return a.phase == releasing }) {
		watch.Pause(context.Background(), releaseDelay)
	}
	for _, a := range h.addresses {
		if a.phase == releasing {
			a.remove(now)
		}
		if a.link != nil {
			a.link.close()
		}
	}
}
