// Package lookup dials host names without depending on the name servers. Open connections need no lookup, so an outage of DNS
// would stay hidden until failover opens new ones. A Dialer remembers the last addresses of each name, and dials them while
// lookups are slow or fail.
package lookup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/watch"
)

const (
	// patience is how long a dial waits for a lookup if it has addresses to fall back on.
	patience = 100 * time.Millisecond
	// lookupTimeout lets a resolver try three name servers twice, for 5 s each.
	lookupTimeout = 30 * time.Second
	// refreshEvery is how often the names in use are looked up without a dial.
	refreshEvery = 5 * time.Second
)

// Network makes connections.
type Network interface {
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Resolver is a Network that has names. LookupHost must return when ctx ends. A *net.DNSError with IsNotFound says that the name
// does not exist. Any other error leaves that open.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// Config describes a Dialer.
type Config struct {
	// Network gets addresses as they are, unless it is also a Resolver.
	Network Network

	// Verified says that a handshake proves who responds. Only then are the last addresses of a name dialled after the name has
	// ceased to exist: they may be another server's by now.
	Verified bool

	// InUse returns the host:port of all that failover may dial. Their names are looked up regularly, so that the addresses are
	// there when needed, and an outage is reported before.
	InUse func() []string

	// Of is whom the Dialer connects to, for the metric.
	Of string

	Logger hclog.Logger
}

// Dialer connects to host:port. Any goroutine may use it.
type Dialer struct {
	cfg      Config
	resolver Resolver // nil if the network has no names

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu    sync.Mutex // guards the names and their fields, and orders Close with new goroutines
	names map[string]*name
}

// name is what is known of a host name.
type name struct {
	addresses []string // replaced, never changed
	err       error    // of the last lookup
	took      time.Duration
	bad       int           // lookups in a row that failed or were very slow
	badSince  time.Time     // when the first of them began
	badFor    time.Duration // how much later the last of them began; a lookup that still runs is not one of them
	inUse     bool
	logged    bool // its outage

	began   time.Time     // of the newest lookup
	running chan struct{} // closed at its end; nil afterwards
}

// New returns a Dialer that can dial at once.
func New(cfg Config) *Dialer {
	d := &Dialer{cfg: cfg, names: make(map[string]*name)}
	d.resolver, _ = cfg.Network.(Resolver)
	d.ctx, d.cancel = context.WithCancel(context.Background())
	return d
}

// Open starts the regular lookups.
func (d *Dialer) Open() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.resolver == nil || d.ctx.Err() != nil {
		return
	}

	d.wg.Go(func() {
		d.refresh()
		for watch.Pause(d.ctx, refreshEvery) {
			d.refresh()
		}
	})
}

// Close ends all lookups.
func (d *Dialer) Close() {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	d.wg.Wait()
}

// Dial connects to the addresses of a host. Its error is a *net.DNSError only if it has none, or if the name does not exist. So a
// port that refuses is seen as that while the name servers are down.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, named := splitName(address)
	if !named || d.resolver == nil {
		return d.cfg.Network.Dial(ctx, address)
	}

	addresses, lookupErr := d.resolve(ctx, host)
	if len(addresses) == 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: lookupErr}
	}

	c, err := dialAny(ctx, d.cfg.Network, addresses, port)
	if err != nil && isNotFound(lookupErr) {
		return nil, fmt.Errorf("%w; at its last address: %w", lookupErr, err)
	}
	return c, err
}

// resolve returns the newest addresses of a host, and the error of its last lookup.
func (d *Dialer) resolve(ctx context.Context, host string) ([]string, error) {
	d.mu.Lock()
	n := d.lookUp(host)
	before := *n
	d.mu.Unlock()

	var impatient <-chan time.Time
	if before.addresses != nil {
		if before.took > patience {
			return before.addresses, before.err
		}
		impatient = time.After(patience - time.Since(before.began))
	}

	if before.running != nil {
		select {
		case <-before.running:
		case <-impatient:
		case <-ctx.Done():
		}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if n.addresses == nil && n.err == nil {
		return nil, &net.DNSError{Name: host, Err: noResponse, IsTimeout: true, UnwrapErr: ctx.Err()}
	}
	return n.addresses, n.err
}

func (d *Dialer) refresh() {
	addresses := d.cfg.InUse()

	d.mu.Lock()
	defer d.mu.Unlock()
	d.logChanges()

	for _, n := range d.names {
		n.inUse = false
	}
	for _, address := range addresses {
		if host, _, named := splitName(address); named {
			d.lookUp(host).inUse = true
		}
	}
}

// lookUp starts a lookup unless one runs. It outlasts the dial, so that a second name server gets its turn. The caller holds mu.
func (d *Dialer) lookUp(host string) *name {
	n := d.names[host]
	if n == nil {
		n = new(name)
		d.names[host] = n
	}
	if n.running != nil || d.ctx.Err() != nil {
		return n
	}

	n.began = time.Now()
	n.running = make(chan struct{})
	d.wg.Go(func() {
		ctx, cancel := context.WithTimeout(d.ctx, lookupTimeout)
		defer cancel()

		addresses, err := d.resolver.LookupHost(ctx, host)
		d.finish(n, addresses, err, d.isInUse(host))
	})
	return n
}

// isInUse is asked at the end of each lookup, because a peer may have stopped since the last refresh.
func (d *Dialer) isInUse(host string) bool {
	return slices.ContainsFunc(d.cfg.InUse(), func(address string) bool {
		used, _, _ := splitName(address)
		return used == host
	})
}

func (d *Dialer) finish(n *name, addresses []string, err error, inUse bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(n.running)
	n.running = nil
	if d.ctx.Err() != nil {
		return
	}

	n.err = err
	n.took = time.Since(n.began)
	n.inUse = inUse
	switch {
	case err == nil:
		n.addresses = addresses
	case isNotFound(err) && !d.cfg.Verified:
		n.addresses = nil
	}
	n.count()
}

// splitName splits host:port, and reports whether the host needs a lookup.
func splitName(address string) (host, port string, named bool) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return "", "", false
	}

	_, err = netip.ParseAddr(host)
	return host, port, err != nil
}

func isNotFound(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}
