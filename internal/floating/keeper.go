package floating

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Cluster is what the node knows of itself and the others.
type Cluster interface {
	Changed() (*proxy.View, <-chan struct{})
	FloatingReports() map[int32]*monitor.FloatingReport
	BrokerServes() bool
	Announce()
}

// Peers makes and serves the calls between nodes.
type Peers interface {
	peercall.Caller
	Handle(method uint8, h transport.Handler)
}

// Keeper decides which floating addresses the node's machine holds, and has the helper hold them.
type Keeper struct {
	self      int32
	addresses []configs.FloatingAddress
	cluster   Cluster
	peers     Peers
	log       hclog.Logger
	dial      func(context.Context) (net.Conn, error)
	isLocal   func(netip.Addr) bool

	clients *clients
	members *members
	state   watch.Value[state]

	// Owned by Run.
	chosen map[netip.Addr]time.Time // since when this node should stand in
}

// state is what the Keeper tells the rest of the node. It is immutable.
type state struct {
	report   *monitor.FloatingReport
	findings []finding.Finding
}

// NewKeeper returns a Keeper that does nothing until Run. It registers a peer call, so the node must not be open yet.
func NewKeeper(cfg configs.Config, cluster Cluster, peers Peers, log hclog.Logger) *Keeper {
	return newKeeper(cfg, cluster, peers, log, isLocal)
}

func newKeeper(cfg configs.Config, cluster Cluster, peers Peers, log hclog.Logger, isLocal func(netip.Addr) bool) *Keeper {
	k := &Keeper{self: cfg.Node.ID, addresses: cfg.FloatingAddresses(), cluster: cluster, peers: peers, log: log, isLocal: isLocal,
		chosen: make(map[netip.Addr]time.Time), members: loadMembers(cfg, log),
		dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", cfg.Floating.Socket)
		}}
	k.clients = newClients(k.addresses)
	k.state.Set(state{report: k.report(k.withoutHelper(), false)})

	peers.Handle(transport.MethodFloatingClients, peercall.Handler("a request for connections", k.clients.list))
	return k
}

// Report is for the node's announcement. Any goroutine.
func (k *Keeper) Report() *monitor.FloatingReport { return k.state.Get().report }

// Findings are for status. Any goroutine.
func (k *Keeper) Findings() []finding.Finding { return k.state.Get().findings }

// Held returns the addresses that some node holds. A stranger may have any other. Any goroutine.
func (k *Keeper) Held() (all []string) {
	reports := k.cluster.FloatingReports()
	for _, a := range k.addresses {
		if k.Report().Of(a.Address).Held || heldElsewhere(a, reports, k.self) {
			all = append(all, a.Address.String())
		}
	}
	return all
}

// Run works until ctx ends. The helper gives up the addresses soon after.
func (k *Keeper) Run(ctx context.Context) {
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { k.members.saveChanges(ctx) })

	var peers []int32
	for _, a := range k.addresses {
		if a.Node != k.self && !slices.Contains(peers, a.Node) {
			peers = append(peers, a.Node)
			parts.Go(func() { k.clients.follow(ctx, k.peers, a.Node) })
		}
	}

	for complained := false; ; {
		responded, err := k.direct(ctx)
		if ctx.Err() != nil {
			return
		}
		if responded || !complained {
			k.log.Warn("the helper for floating addresses does not respond", "error", err, "next", startHelper)
		}
		complained = true

		k.decide(k.withoutHelper(), err)
		if !watch.Pause(ctx, orderEvery) {
			return
		}
	}
}

// direct sends orders to the helper until it fails. It counts them instead of the time, because this process may be frozen too.
func (k *Keeper) direct(ctx context.Context) (responded bool, _ error) {
	conn, err := k.dial(ctx)
	if err != nil {
		return false, err
	}

	ctx, cancel := context.WithCancel(ctx)
	responses, ended := make(chan conditions), make(chan struct{})
	go func() {
		defer close(ended)
		receive(ctx, conn, responses)
	}()
	defer func() {
		cancel()
		conn.Close()
		<-ended
	}()

	tick := time.NewTicker(orderEvery)
	defer tick.Stop()
	var now conditions // nil until the helper has responded
	var last order
	for unanswered, due := 0, true; time.Duration(unanswered)*orderEvery < patience; {
		_, changed := k.cluster.Changed()
		if o := k.nextOrder(now); due || o.Wake != nil || !slices.Equal(o.Hold, last.Hold) {
			if err := send(conn, o); err != nil {
				return now != nil, err
			}
			last, due = o, false
		}

		select {
		case now = <-responses:
			unanswered = 0
		case <-tick.C:
			unanswered, due = unanswered+1, true
		case <-changed:
		case <-ended:
			return now != nil, errors.New("it has closed the connection")
		case <-ctx.Done():
			return now != nil, ctx.Err()
		}
	}
	return now != nil, fmt.Errorf("no response for %s", patience)
}

// nextOrder asks a helper that has not responded yet only to leave things as they are.
func (k *Keeper) nextOrder(now conditions) (o order) {
	if now != nil {
		return k.decide(now, nil)
	}

	for _, a := range k.addresses {
		if k.Report().Of(a.Address).Held {
			o.Hold = append(o.Hold, a.Address)
		}
	}
	return o
}

// withoutHelper returns what the kernel has. Another node's address is about to expire there.
func (k *Keeper) withoutHelper() conditions {
	now := make(conditions)
	for _, a := range k.addresses {
		switch {
		case !k.isLocal(a.Address):
			now[a.Address] = condition{Phase: free}
		case a.Node == k.self:
			now[a.Address] = condition{Phase: held}
		default:
			now[a.Address] = condition{Phase: leaving}
		}
	}
	return now
}

// decide publishes the machine's conditions, and returns what should follow. noHelper says why the helper did not report them.
func (k *Keeper) decide(now conditions, noHelper error) (o order) {
	v, _ := k.cluster.Changed()
	before := k.Report()
	reports := k.cluster.FloatingReports()
	now, o.Occupants = k.judgeOccupants(now, reports)

	// A node without a majority may be the one that is cut off. It keeps its own address, and takes no other.
	_, listed := slices.BinarySearch(listedNodes(v), k.self)
	serves, inTouch := listed || k.cluster.BrokerServes(), v.Contact != proxy.CutOff
	own := k.report(now, noHelper == nil && serves && inTouch)

	var findings []finding.Finding
	for _, a := range k.addresses {
		c, elsewhere := now[a.Address], heldElsewhere(a, reports, k.self)
		var wanted bool
		if a.Node == k.self {
			delete(reports, k.self)
			wanted = serves || !inTouch || standIn(a, reports) == 0
		} else {
			reports[k.self] = own
			wanted = k.standsIn(a, standIn(a, reports) == k.self, c, v)
		}

		if wanted && c.stranger == "" {
			o.Hold = append(o.Hold, a.Address)
		}
		if a.Node == k.self && elsewhere && serves && inTouch {
			o.TakeBack = append(o.TakeBack, a.Address)
		}
		if c.Phase == held && !before.Of(a.Address).Held {
			o.Wake = append(o.Wake, k.clients.elsewhere(a.Address)...)
		}
		if !wanted || elsewhere {
			c.Occupant = ""
		}
		if a.Node != k.self {
			findings = append(findings, ofAnother(k.self, a, c, reports[a.Node] != nil)...)
		} else if wanted {
			findings = append(findings, ofOwn(a, c, noHelper)...)
		}
	}
	if noHelper != nil {
		findings = append(findings, finding.New(finding.CannotStandIn, "its helper for floating addresses does not respond").WithNext(startHelper))
	}

	k.clients.closeAt(func(addr netip.Addr) bool { return now[addr].Phase == leaving })
	k.publish(state{own, findings})
	o.Wake = o.Wake[:min(len(o.Wake), maxConnections)]
	return o
}

// standsIn reports whether the machine should hold another node's address now. Taking it ends the clients' connections. A client
// that then finds no leader waits out its backoff, 5 s with franz-go, so a node that is chosen first waits for the elections.
func (k *Keeper) standsIn(a configs.FloatingAddress, chosen bool, c condition, v *proxy.View) bool {
	if !chosen {
		delete(k.chosen, a.Address)
		return false
	}
	if k.chosen[a.Address].IsZero() {
		k.chosen[a.Address] = time.Now()
	}
	return c.Phase == held || time.Since(k.chosen[a.Address]) >= electionWait || ledByOthers(v, a.Node)
}

// electionWait bounds that wait: a partition may stay without a leader.
const electionWait = 3 * time.Second

func ledByOthers(v *proxy.View, node int32) bool {
	for _, t := range v.Topics {
		if slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader < 0 || p.Leader == node }) {
			return false
		}
	}
	return v.Coordinator >= 0 && v.Coordinator != node
}

func listedNodes(v *proxy.View) (ids []int32) {
	for _, n := range v.Nodes {
		if n.Alive {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// report offers to stand in where the helper could, if offers is set.
func (k *Keeper) report(now conditions, offers bool) *monitor.FloatingReport {
	r := new(monitor.FloatingReport)
	for _, a := range k.addresses {
		c, known := now[a.Address]
		r.Addresses = append(r.Addresses, monitor.FloatingAddress{Node: a.Node, Address: a.Address, Held: c.Phase == held, Stranger: c.stranger,
			Offered: offers && known && c.Unusable == "" && c.stranger == "" && a.Node != k.self})
		r.HardwareAddrs = cmp.Or(r.HardwareAddrs, c.HardwareAddrs)
	}
	return r
}

func (k *Keeper) publish(next state) {
	old := k.state.Get()
	sameReport := slices.Equal(old.report.Addresses, next.report.Addresses) && old.report.HardwareAddrs == next.report.HardwareAddrs
	if !sameReport || !slices.Equal(old.findings, next.findings) {
		k.state.Set(next)
		k.cluster.Announce()
	}
}

// isLocal reports whether this machine has an address. It asks the kernel for a route, and sends nothing. The node's unit allows
// no netlink, and binding proves nothing where ip_nonlocal_bind is set.
func isLocal(addr netip.Addr) bool {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, 9)))
	if err != nil {
		return false
	}

	source := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	_ = conn.Close() // nothing was sent
	return source == addr
}
