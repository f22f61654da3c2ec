package floating

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/simnet"
	"lockstep/proxy"
	"lockstep/transport"
)

// subnet has three machines with real helpers and keepers, and a foreign machine. Only the kernels and the cluster are simulated.
type subnet struct {
	t       *testing.T
	sockets *simnet.Network

	mu       sync.Mutex
	machines map[int32]*machine
	cached   map[netip.Addr]int32 // the machine that a client's ARP cache has for each address
	reset    []connection
	electing bool
}

type machine struct {
	id       int32
	s        *subnet
	dataDir  string
	expires  map[netip.Addr]time.Time // the kernel's addresses; zero: never
	claims   map[netip.Addr]chan<- claim
	keeper   *Keeper
	handler  transport.Handler
	stopNode func()

	stopHelper              func()
	helperKilled            bool
	unplugged, brokerIsDown bool
	// Without a carrier the node still reaches its peers, on another network. A node that is cut off has lost only that one.
	noCarrier, cutOff bool
	adds, redirects   int
	// widerOnly is set when the interface has lost its own address, and another has a wider subnet.
	widerOnly bool
}

const foreign = 4

func ip(node int32) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(10 + node)}) }

func mac(id int32) net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 0, byte(id)} }

func configOf(id int32) configs.Config {
	var cfg configs.Config
	cfg.Node.ID, cfg.Listeners = id, []configs.Listener{{Port: 9092}}
	for node := int32(1); node <= 3; node++ {
		cfg.Floating.Addresses = append(cfg.Floating.Addresses, fmt.Sprintf("%d=%s", node, ip(node)))
	}
	return cfg
}

// newSubnet starts nothing. Call it in a synctest bubble.
func newSubnet(t *testing.T) *subnet {
	s := &subnet{t: t, sockets: simnet.New(1), machines: make(map[int32]*machine), cached: make(map[netip.Addr]int32)}
	for id := int32(1); id <= foreign; id++ {
		s.machines[id] = &machine{id: id, s: s, dataDir: t.TempDir(),
			expires: make(map[netip.Addr]time.Time), claims: make(map[netip.Addr]chan<- claim)}
	}

	t.Cleanup(func() {
		for _, m := range s.machines {
			m.killNode()
			m.killHelper()
		}
	})
	return s
}

func runningSubnet(t *testing.T) *subnet {
	s := newSubnet(t)
	s.startAll()
	s.wantHolders(time.Second, "at the start", 1, 2, 3)
	return s
}

func (s *subnet) startAll() {
	for id := int32(1); id <= 3; id++ {
		s.machines[id].startHelper()
		s.machines[id].startNode()
	}
}

func (s *subnet) change(edit func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	edit()
}

func run(work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { work(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (m *machine) socket() string { return fmt.Sprint("helper-", m.id) }

func (m *machine) startHelper() {
	ln, err := m.s.sockets.Host(m.id).Listen(m.s.t.Context(), m.socket())
	if err != nil {
		m.s.t.Fatal(err)
	}

	m.s.change(func() { m.helperKilled = false })
	m.stopHelper = run(newHelper(configOf(m.id), ln, m.open, hclog.NewNullLogger()).Run)
}

// killHelper stops the helper like SIGKILL: its shutdown does not reach the kernel.
func (m *machine) killHelper() {
	m.s.change(func() { m.helperKilled = true })
	m.endHelper()
}

func (m *machine) endHelper() {
	if m.stopHelper != nil {
		m.stopHelper()
		m.stopHelper = nil
	}
}

func (m *machine) startNode() {
	cfg := configOf(m.id)
	cfg.DataDir = m.dataDir
	k := newKeeper(cfg, m, m, hclog.NewNullLogger(), func(addr netip.Addr) (local bool) {
		m.s.change(func() { local = m.has(addr) })
		return local
	})
	k.dial = func(ctx context.Context) (net.Conn, error) { return m.s.sockets.Host(m.id).Dial(ctx, m.socket()) }

	m.s.change(func() { m.keeper = k })
	m.stopNode = run(k.Run)
}

func (m *machine) killNode() {
	if m.stopNode != nil {
		m.stopNode()
		m.stopNode = nil
		m.s.change(func() { m.keeper = nil })
	}
}

// has, reached and neighbours need subnet.mu.
func (m *machine) has(addr netip.Addr) bool {
	end, has := m.expires[addr]
	return has && (end.IsZero() || time.Now().Before(end))
}

func (m *machine) reached() (others []*machine) {
	for _, other := range m.s.machines {
		if other != m && !other.unplugged && !m.unplugged {
			others = append(others, other)
		}
	}
	return others
}

func (m *machine) neighbours() []*machine {
	return slices.DeleteFunc(m.reached(), func(other *machine) bool { return m.noCarrier || other.noCarrier })
}

func (m *machine) FloatingReports() map[int32]*announce.FloatingReport {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	reports := make(map[int32]*announce.FloatingReport)
	for _, other := range m.reached() {
		if other.keeper != nil && !other.cutOff && !m.cutOff {
			reports[other.id] = other.keeper.Report()
		}
	}
	return reports
}

func (m *machine) Changed() (*proxy.View, <-chan struct{}) {
	v := &proxy.View{Nodes: []proxy.Node{{ID: m.id, Alive: m.BrokerServes()}}}
	m.s.change(func() {
		if m.s.electing {
			v.Topics = proxy.TopicsOf(&proxy.Topic{Name: "t", Partitions: []proxy.Partition{{Leader: -1}}})
		}
	})
	if len(m.FloatingReports()) == 0 {
		v.Contact = proxy.CutOff
	}
	return v, nil
}

func (m *machine) BrokerServes() (serves bool) {
	m.s.change(func() { serves = !m.brokerIsDown })
	return serves
}

func (*machine) Announce() {}

func (m *machine) Handle(_ uint8, h transport.Handler) { m.s.change(func() { m.handler = h }) }

func (m *machine) Call(ctx context.Context, node int32, _ uint8, payload []byte) ([]byte, error) {
	if m.FloatingReports()[node] == nil {
		return nil, errors.New("unreachable")
	}

	var serve transport.Handler
	m.s.change(func() { serve = m.s.machines[node].handler })
	return serve(ctx, transport.Hello{}, payload)
}

// simLink implements link.
type simLink struct {
	*machine
	addr  netip.Addr
	wider bool // machine.widerOnly when the link was opened
}

func (m *machine) open(addr netip.Addr, claims chan<- claim) (l link, present bool, _ error) {
	opened := simLink{machine: m, addr: addr}
	m.s.change(func() { opened.wider = m.widerOnly })
	if err := opened.check(); err != nil {
		return nil, false, errors.Join(err, opened.remove())
	}

	m.s.change(func() { m.claims[addr], present = claims, m.has(addr) })
	return opened, present, nil
}

func (l simLink) do(step func()) error {
	l.s.change(func() {
		if !l.helperKilled {
			step()
		}
	})
	return nil
}

func (l simLink) check() (err error) {
	l.s.change(func() {
		if l.noCarrier {
			err = ErrNoCarrier
		} else if l.wider != l.widerOnly {
			err = errors.New("the interface has changed")
		}
	})
	return err
}

func (l simLink) hardwareAddrs() string { return mac(l.id).String() }

func (l simLink) subnet() netip.Prefix {
	if l.wider {
		return netip.MustParsePrefix("192.0.0.0/16")
	}
	return netip.MustParsePrefix("192.0.2.0/24")
}

func (l simLink) add(lifetime time.Duration) error {
	var end time.Time
	if lifetime > 0 {
		end = time.Now().Add(lifetime)
	}
	return l.do(func() { l.expires[l.addr], l.adds = end, l.adds+1 })
}

func (l simLink) remove() error { return l.do(func() { delete(l.expires, l.addr) }) }

func (m *machine) hear(addr netip.Addr, by net.HardwareAddr) {
	if !slices.Equal(by, mac(m.id)) {
		select {
		case m.claims[addr] <- claim{addr, by}:
		default:
		}
	}
}

func (l simLink) probe() error {
	return l.do(func() {
		for _, other := range l.neighbours() {
			if other.has(l.addr) {
				l.hear(l.addr, mac(other.id))
			}
		}
	})
}

func (l simLink) announce(at net.HardwareAddr) error {
	if at == nil {
		at = mac(l.id)
	}
	return l.do(func() {
		if !slices.Equal(at, mac(l.id)) {
			l.redirects++
		}
		for _, other := range l.neighbours() {
			other.hear(l.addr, at)
			l.s.cached[l.addr] = int32(at[5])
		}
	})
}

func (l simLink) resetConnections(all []connection) error {
	return l.do(func() { l.s.reset = append(l.s.reset, all...) })
}

func (l simLink) close() { l.s.change(func() { delete(l.claims, l.addr) }) }

// holders returns the machines on the switch that have a node's address.
func (s *subnet) holders(node int32) (ids []int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, m := range s.machines {
		if !m.unplugged && !m.noCarrier && m.has(ip(node)) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

func (s *subnet) wait(d time.Duration) { watch.Pause(s.t.Context(), d) }

// wantHolders waits, and then checks that only the wanted machine has each node's address, and that the clients' caches agree.
func (s *subnet) wantHolders(after time.Duration, when string, want ...int32) {
	s.t.Helper()
	s.wait(after)
	for i, holder := range want {
		node, cached := int32(i+1), int32(0)
		s.change(func() { cached = s.cached[ip(node)] })
		if got := s.holders(node); !slices.Equal(got, []int32{holder}) || holder != foreign && cached != holder {
			s.t.Fatalf("%s: the address of node %d is on %v, and clients look on %d; want %d", when, node, got, cached, holder)
		}
	}
}
