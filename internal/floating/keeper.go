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
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/transport/peercall"
)

// Cluster is the node's view of itself and of the other nodes.
type Cluster interface {
	Changed() (*proxy.View, <-chan struct{})
	FloatingReports() map[int32]*announce.FloatingReport
	BrokerServes() bool
	Announce()
}

// Peers makes and serves the calls between nodes.
type Peers interface {
	peercall.Caller
	peercall.Registry
}

// Keeper decides which floating addresses the node's machine should hold, and requests them from the helper.
type Keeper struct {
	self      int32
	addresses []configs.FloatingAddress
	cluster   Cluster
	peers     Peers
	log       hclog.Logger
	dial      func(context.Context) (net.Conn, error)
	isLocal   func(netip.Addr) bool

	conns      *connTracker
	memberMACs *memberMACs
	state      watch.Value[state]

	// Owned by Run.
	chosenAt map[netip.Addr]time.Time // when this node was chosen as the stand-in for an address
}

// state is what the Keeper publishes to the rest of the node. It is immutable.
type state struct {
	report   *announce.FloatingReport
	findings []finding.Finding
}

// NewKeeper returns a Keeper that is idle until Run. It registers a peer handler, so call it before the node accepts peers.
func NewKeeper(cfg configs.Config, cluster Cluster, peers Peers, log hclog.Logger) *Keeper {
	return newKeeper(cfg, cluster, peers, log, isLocal)
}

func newKeeper(cfg configs.Config, cluster Cluster, peers Peers, log hclog.Logger, isLocal func(netip.Addr) bool) *Keeper {
	k := &Keeper{self: cfg.Node.ID, addresses: cfg.FloatingAddresses(), cluster: cluster, peers: peers, log: log, isLocal: isLocal,
		chosenAt: make(map[netip.Addr]time.Time), memberMACs: loadMemberMACs(cfg, log),
		dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", cfg.Floating.Socket)
		}}
	k.conns = newConnTracker(k.addresses)
	k.state.Set(state{report: k.buildReport(k.statusFromKernel(), false)})

	floatingClientsCall.Handle(peers, k.conns.serveList)
	return k
}

// Report returns the state of the addresses for the node's announcement to its peers. It is safe for concurrent use.
func (k *Keeper) Report() *announce.FloatingReport { return k.state.Get().report }

// Findings returns the problems that lockstep status shows. It is safe for concurrent use.
func (k *Keeper) Findings() []finding.Finding { return k.state.Get().findings }

// HeldAddresses returns the addresses that a node holds; the rest may belong to foreign machines. It is safe for concurrent use.
func (k *Keeper) HeldAddresses() (all []string) {
	reports := k.cluster.FloatingReports()
	for _, a := range k.addresses {
		if k.Report().Entry(a.Address).Held || heldElsewhere(a, reports, k.self) {
			all = append(all, a.Address.String())
		}
	}
	return all
}

// Run directs the helper until ctx ends. The helper releases the addresses when the requests have stopped for responseTimeout.
func (k *Keeper) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(func() { k.memberMACs.saveChanges(ctx) })

	var peers []int32
	for _, a := range k.addresses {
		if a.Node != k.self && !slices.Contains(peers, a.Node) {
			peers = append(peers, a.Node)
			workers.Go(func() { k.conns.pollPeer(ctx, k.peers, a.Node) })
		}
	}

	for warned := false; ; {
		responded, err := k.runHelperSession(ctx)
		if ctx.Err() != nil {
			return
		}
		if responded || !warned {
			k.log.Warn("the helper for floating addresses does not respond", "error", err, "next", startHelperAdvice)
		}
		warned = true

		k.publishAndPlan(k.statusFromKernel(), err)
		if !watch.Pause(ctx, requestInterval) {
			return
		}
	}
}

// runHelperSession connects to the helper, and sends it requests until it fails to respond. The timeout counts ticks instead of elapsed
// time, so that a freeze of this process is not mistaken for a dead helper.
func (k *Keeper) runHelperSession(ctx context.Context) (responded bool, _ error) {
	conn, err := k.dial(ctx)
	if err != nil {
		return false, err
	}

	ctx, cancel := context.WithCancel(ctx)
	responses := make(chan helperStatus)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		receive(ctx, conn, responses)
	}()
	defer func() {
		cancel()
		conn.Close()
		<-ended
	}()

	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	var status helperStatus // nil until the helper has responded
	var last helperRequest
	unanswered := 0
	due := true
	for time.Duration(unanswered)*requestInterval < responseTimeout {
		_, changed := k.cluster.Changed()
		if req := k.nextRequest(status); due || req.StaleConns != nil || !slices.Equal(req.WantedAddrs, last.WantedAddrs) {
			if err := send(conn, req); err != nil {
				return status != nil, err
			}
			last = req
			due = false
		}

		select {
		case status = <-responses:
			unanswered = 0
		case <-tick.C:
			unanswered++
			due = true
		case <-changed:
		case <-ended:
			return status != nil, errors.New("the helper closed the connection")
		case <-ctx.Done():
			return status != nil, ctx.Err()
		}
	}
	return status != nil, fmt.Errorf("no response for %s", responseTimeout)
}

// nextRequest returns the next request. Until the helper has first responded, it asks only for the addresses that are already held.
func (k *Keeper) nextRequest(status helperStatus) (req helperRequest) {
	if status != nil {
		return k.publishAndPlan(status, nil)
	}

	for _, a := range k.addresses {
		if k.Report().Entry(a.Address).Held {
			req.WantedAddrs = append(req.WantedAddrs, a.Address)
		}
	}
	return req
}

// statusFromKernel is used while the helper is down. It reports another node's address as releasing, because that address will expire.
func (k *Keeper) statusFromKernel() helperStatus {
	status := make(helperStatus)
	for _, a := range k.addresses {
		switch {
		case !k.isLocal(a.Address):
			status[a.Address] = addressStatus{Phase: free}
		case a.Node == k.self:
			status[a.Address] = addressStatus{Phase: held}
		default:
			status[a.Address] = addressStatus{Phase: releasing}
		}
	}
	return status
}

// publishAndPlan publishes this machine's report and findings, and returns the next request. helperErr is set if the helper is down.
func (k *Keeper) publishAndPlan(status helperStatus, helperErr error) (req helperRequest) {
	v, _ := k.cluster.Changed()
	oldReport := k.Report()
	reports := k.cluster.FloatingReports()
	status, req.Occupants = k.markForeignOccupants(status, reports)

	// A node without a majority may be the one that is cut off. It keeps its own address, and takes no other.
	alive := slices.ContainsFunc(v.Nodes, func(n proxy.Node) bool { return n.ID == k.self && n.Alive })
	serves := alive || k.cluster.BrokerServes()
	hasQuorum := v.Contact != proxy.CutOff
	report := k.buildReport(status, helperErr == nil && serves && hasQuorum)

	var findings []finding.Finding
	for _, a := range k.addresses {
		s := status[a.Address]
		elsewhere := heldElsewhere(a, reports, k.self)
		var wanted bool
		if a.Node == k.self {
			delete(reports, k.self)
			wanted = serves || !hasQuorum || chooseStandIn(a, reports) == 0
		} else {
			reports[k.self] = report
			wanted = k.shouldStandIn(a, chooseStandIn(a, reports) == k.self, s, v)
		}

		if wanted && s.foreignMAC == "" {
			req.WantedAddrs = append(req.WantedAddrs, a.Address)
		}
		if a.Node == k.self && elsewhere && serves && hasQuorum {
			req.TakeBackAddrs = append(req.TakeBackAddrs, a.Address)
		}
		if s.Phase == held && !oldReport.Entry(a.Address).Held {
			req.StaleConns = append(req.StaleConns, k.conns.peerConnections(a.Address)...)
		}
		if !wanted || elsewhere {
			s.Occupant = ""
		}
		if a.Node != k.self {
			findings = append(findings, standInFindings(k.self, a, s, reports[a.Node] != nil)...)
		} else if wanted {
			findings = append(findings, ownAddressFindings(a, s, helperErr)...)
		}
	}
	if helperErr != nil {
		findings = append(findings, finding.New(finding.CannotStandIn, "its helper for floating addresses does not respond").
			WithNext(startHelperAdvice))
	}

	k.conns.closeReleased(func(addr netip.Addr) bool { return status[addr].Phase == releasing })
	k.publish(state{report, findings})
	req.StaleConns = req.StaleConns[:min(len(req.StaleConns), maxConnections)]
	return req
}

// shouldStandIn reports whether the machine should hold another node's address now. Taking it resets the clients' connections. A
// client that then finds no leader backs off (5 s in franz-go), so a newly chosen stand-in first waits for the elections.
func (k *Keeper) shouldStandIn(a configs.FloatingAddress, chosen bool, s addressStatus, v *proxy.View) bool {
	if !chosen {
		delete(k.chosenAt, a.Address)
		return false
	}
	if k.chosenAt[a.Address].IsZero() {
		k.chosenAt[a.Address] = time.Now()
	}
	return s.Phase == held || time.Since(k.chosenAt[a.Address]) >= electionWait || allLedByOtherNodes(v, a.Node)
}

// electionWait limits a stand-in's wait for the elections, because a partition may stay without a leader.
const electionWait = 3 * time.Second

func allLedByOtherNodes(v *proxy.View, node int32) bool {
	for _, t := range v.Topics.All() {
		if slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader < 0 || p.Leader == node }) {
			return false
		}
	}
	return v.Coordinator >= 0 && v.Coordinator != node
}

// buildReport builds the node's report. With canStandIn, the node offers to stand in at every address that its helper can use.
func (k *Keeper) buildReport(status helperStatus, canStandIn bool) *announce.FloatingReport {
	r := new(announce.FloatingReport)
	for _, a := range k.addresses {
		s, known := status[a.Address]
		r.Addresses = append(r.Addresses, announce.FloatingAddress{Node: a.Node, Address: a.Address, Held: s.Phase == held,
			ForeignMAC: s.foreignMAC, CanStandIn: canStandIn && known && s.LinkError == "" && s.foreignMAC == "" && a.Node != k.self})
		r.HardwareAddrs = cmp.Or(r.HardwareAddrs, s.HardwareAddrs)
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

// isLocal reports whether this machine has an address. It connects a UDP socket without sending, and compares the source address. Netlink
// is forbidden by the node's systemd unit, and a successful bind proves nothing if ip_nonlocal_bind is set.
func isLocal(addr netip.Addr) bool {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, 9)))
	if err != nil {
		return false
	}

	source := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	_ = conn.Close() // nothing was sent
	return source == addr
}
