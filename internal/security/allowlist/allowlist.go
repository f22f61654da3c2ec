// Package allowlist decides by a client's address whether it may connect to a listener. Names and
// interfaces are looked up in the background, so a decision never waits. An address that is not
// known to be allowed is refused.
//
// A client on a new member's machine may therefore be refused once, and is admitted when it retries. A name that has never
// resolved admits nobody. A removed member's machine is admitted for as long as raft.peers lists it. Open connections are not
// checked again.
package allowlist

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/watch"
)

const (
	refreshEvery = 10 * time.Second
	refreshPause = time.Second // the minimum between refreshes, however many clients are refused
	lookupLimit  = 5 * time.Second
	firstLimit   = 2 * time.Second // how long clients wait for the first refresh
)

// Rule says who may connect to one listener.
type Rule struct {
	Cluster  bool // loopback, this machine's addresses, and those of Config.Hosts
	Local    bool // the networks of this machine's interfaces
	Networks []netip.Prefix
}

// Config is what a List is made of.
type Config struct {
	Hosts  func() []string // the names or addresses of the cluster's machines, as they are now
	Logger hclog.Logger

	lookup     func(ctx context.Context, network, host string) ([]netip.Addr, error) // nil: the system's
	interfaces func() ([]net.Addr, error)                                            // nil: the system's
}

// List caches the addresses that the rules refer to.
type List struct {
	cfg       Config
	needHosts bool // set by Admits, before Run
	needOwn   bool
	refused   chan struct{} // asks for a refresh
	ready     chan struct{} // closed after the first refresh

	mu    sync.Mutex
	own   []netip.Prefix // each interface's address, with the length of its network
	hosts map[string]host
}

// host is what is known of one name.
type host struct {
	addrs   []netip.Addr // of the last lookup that succeeded
	failing bool
}

// New makes a list. Call Admits for each listener that has a rule, then Run.
func New(cfg Config) *List {
	if cfg.lookup == nil {
		cfg.lookup = net.DefaultResolver.LookupNetIP
	}
	if cfg.interfaces == nil {
		cfg.interfaces = net.InterfaceAddrs
	}
	return &List{cfg: cfg, refused: make(chan struct{}, 1), ready: make(chan struct{}), hosts: make(map[string]host)}
}

// Admits returns the function that applies r to a client's address. Any goroutine may call that.
func (l *List) Admits(r Rule) func(client net.Addr) bool {
	l.needHosts = l.needHosts || r.Cluster
	l.needOwn = l.needOwn || r.Cluster || r.Local
	return func(client net.Addr) bool {
		if tcp, ok := client.(*net.TCPAddr); ok && l.allows(r, plain(tcp.AddrPort().Addr())) {
			return true
		}
		watch.Signal(l.refused) // it may be a new member, or one with a new address
		return false
	}
}

// plain returns the form in which addresses are compared. A socket for both families reports an
// IPv4 client as ::ffff:a.b.c.d.
func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func (l *List) allows(r Rule, client netip.Addr) bool {
	if r.Cluster && client.IsLoopback() || slices.ContainsFunc(r.Networks, func(n netip.Prefix) bool { return n.Contains(client) }) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, own := range l.own {
		if r.Local && own.Contains(client) || r.Cluster && own.Addr() == client {
			return true
		}
	}
	for _, h := range l.hosts {
		if r.Cluster && slices.Contains(h.addrs, client) {
			return true
		}
	}
	return false
}

// MemberAddresses returns the last known addresses of Config.Hosts, none if no rule needs them.
func (l *List) MemberAddresses() (all []netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.hosts {
		all = append(all, h.addrs...)
	}
	return all
}

// Run keeps the addresses current until ctx ends. It returns at once if no rule needs any.
func (l *List) Run(ctx context.Context) {
	l.refresh(ctx)
	close(l.ready)
	for l.needOwn && watch.Pause(ctx, refreshPause) {
		select {
		case <-l.refused:
		case <-time.After(refreshEvery - refreshPause):
		case <-ctx.Done():
			return
		}
		l.refresh(ctx)
	}
}

// AwaitFirst waits for Run's first refresh, for at most firstLimit.
func (l *List) AwaitFirst(ctx context.Context) {
	select {
	case <-l.ready:
	case <-time.After(firstLimit):
	case <-ctx.Done():
	}
}

func (l *List) refresh(ctx context.Context) {
	if l.needOwn {
		l.readInterfaces()
	}
	if !l.needHosts {
		return
	}
	names := slices.Compact(slices.Sorted(slices.Values(l.cfg.Hosts())))
	l.mu.Lock()
	maps.DeleteFunc(l.hosts, func(name string, _ host) bool { return !slices.Contains(names, name) })
	l.mu.Unlock()
	var lookups sync.WaitGroup
	for _, name := range names {
		lookups.Go(func() { l.resolve(ctx, name) })
	}
	lookups.Wait()
}

func (l *List) readInterfaces() {
	addrs, err := l.cfg.interfaces()
	if err != nil {
		l.cfg.Logger.Warn("the network interfaces cannot be read: allowed_clients keeps their last known addresses", "error", err)
		return
	}
	var own []netip.Prefix
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p)
		}
	}
	l.mu.Lock()
	l.own = own
	l.mu.Unlock()
}

// resolve looks one name up. An outage of DNS must not lock the cluster's own applications out, so
// a failure changes no address.
func (l *List) resolve(ctx context.Context, name string) {
	limited, cancel := context.WithTimeout(ctx, lookupLimit)
	defer cancel()
	addrs, err := l.cfg.lookup(limited, "ip", name)
	if ctx.Err() != nil {
		return
	}
	l.mu.Lock()
	before := l.hosts[name]
	now := host{addrs: before.addrs, failing: err != nil}
	if err == nil {
		now.addrs = nil
		for _, a := range addrs {
			now.addrs = append(now.addrs, plain(a))
		}
	}
	l.hosts[name] = now
	l.mu.Unlock()
	if now.failing && !before.failing {
		l.cfg.Logger.Warn("a member's host does not resolve: allowed_clients keeps its last known addresses", "host", name, "addresses", now.addrs, "error", err)
	}
}
