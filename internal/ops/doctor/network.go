package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"syscall"
	"time"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

const (
	dialTimeout  = 3 * time.Second
	maxClockSkew = time.Second

	lostDataDirPage = "docs/operating/lost-machine.md#if-only-data_dir-is-lost"
)

type Peer struct {
	ID      int32
	Address string
	TLS     bool
}

func addressChecks(advertised []string, peers []Peer) []Check {
	var checks []Check
	for _, addr := range advertised {
		checks = append(checks, Check{"advertised " + addr, func(ctx context.Context) []Finding {
			if why := resolve(ctx, addr); why != nil {
				return []Finding{{Severity: Error, What: why.Error(), Why: "clients are told to connect to this address", Next: "correct advertised_listeners, or DNS"}}
			}
			return ok("the name resolves")
		}})
	}
	for _, p := range peers {
		checks = append(checks, Check{fmt.Sprintf("peer %d", p.ID), func(ctx context.Context) []Finding { return dialPeer(ctx, p) }})
	}
	return checks
}

func resolve(ctx context.Context, addr string) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	_, err = net.DefaultResolver.LookupHost(ctx, host)
	return err
}

func dialPeer(ctx context.Context, p Peer) []Finding {
	if _, failed := probePeer(ctx, p); failed != nil {
		return failed
	}
	return ok("%s is reachable", p.Address)
}

// peerProbe is the result of one test connection to a peer.
type peerProbe struct {
	duration      time.Duration // the time to connect, including the DNS lookup
	local, remote net.IP
}

// probePeer opens a connection to a peer and closes it. It returns findings if that fails.
func probePeer(ctx context.Context, p Peer) (peerProbe, []Finding) {
	if err := resolve(ctx, p.Address); err != nil {
		return peerProbe{}, []Finding{{Severity: Error, What: fmt.Sprintf("%s: %v", p.Address, err),
			Why: "this node cannot resolve the peer's address", Next: "correct raft.peers, or DNS"}}
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	begin := time.Now()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", p.Address)
	if err != nil {
		return peerProbe{}, []Finding{{Severity: Warning, What: fmt.Sprintf("%s: %v", p.Address, err), Why: "the cluster can spare fewer nodes, and needs a majority of them to acknowledge records",
			Next: "start that node; " + advice.Firewall, isPeerDown: true}}
	}
	defer c.Close()

	measured := peerProbe{time.Since(begin), c.LocalAddr().(*net.TCPAddr).IP, c.RemoteAddr().(*net.TCPAddr).IP}
	if p.TLS {
		return measured, handshakeFindings(ctx, c, p)
	}
	return measured, nil
}

// readableTokenCheck warns that the admin token is sent in plain HTTP outside loopback.
func readableTokenCheck(listen string) Check {
	return Check{"admin token", func(context.Context) []Finding {
		return []Finding{{Severity: Warning, What: "admin.token_file is set, and the admin port at " + listen + " speaks plain HTTP",
			Why: "anyone who intercepts the token on the network can change the cluster", Next: "set admin.tls, or bind admin.listen to loopback"}}
	}}
}

// NodeReport is what a running node reports.
type NodeReport struct {
	Status     status.Cluster
	PeerViews  map[int32]announce.PeerReach // by node id, whether that node reaches this node, and the offset of its clock
	ReachError string                       // why PeerViews could not be fetched
}

// runningNodeCheck reports the findings of the running node. If the node is not running, it checks that the node's ports are free.
func runningNodeCheck(ask func(ctx context.Context) (*NodeReport, error), ports map[string]string) Check {
	return Check{"node", func(ctx context.Context) []Finding {
		report, err := ask(ctx)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return portFindings(ctx, ports)
		case admin.NeedsLogin(err):
			return unknown("log in, and run lockstep doctor again", "the node runs, but does not show its status: %v", err)
		case err != nil:
			return unknown("check the node's log", "the admin port does not respond: %v", err)
		}

		st := &report.Status
		if self := st.AskedNode(); self.MustBeReplaced() { // the node's other findings would only be consequences of this one
			return []Finding{{Severity: Error, What: self.Problem,
				Why:  "this node takes no part in the cluster; run lockstep status on another node to see the cluster's state",
				Next: "check that data_dir is the right one, and mounted; if it is lost, keep the broker's data: " + lostDataDirPage}}
		}

		var out []Finding
		for _, f := range st.Shown() {
			out = append(out, fromStatusFinding(f))
		}
		versions := make(map[int32]string)
		seen := make(map[string]bool)
		for _, n := range st.Nodes {
			if n.Alive {
				versions[n.ID] = n.Version
				seen[n.Version] = true
			}
		}
		if len(seen) > 1 {
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the nodes run %d versions: %v", len(seen), versions),
				Why: "an older node stops at the first command that it does not know", Next: "finish the upgrade"})
		}
		out = slices.Concat(out, reachFindings(report.PeerViews, st.Nodes), witnessFindings(st.Nodes))
		if report.ReachError != "" {
			out = append(out, unknown("check the node's log", "whether other nodes reach this one is not known: %s", report.ReachError)...)
		}
		if out == nil {
			out = ok("the node runs, and the cluster is healthy")
			if n := len(report.PeerViews); n > 0 {
				out = append(out, ok("%d other nodes reach its advertised addresses; their clocks are within %s", n, maxClockSkew)...)
			}
		}
		return out
	}}
}

func portFindings(ctx context.Context, ports map[string]string) []Finding {
	var out []Finding
	for key, addr := range ports {
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if err != nil {
			out = append(out, Finding{Severity: Error, What: fmt.Sprintf("%s %s: %v", key, addr, err), Why: "the node could not start",
				Next: "stop the process that listens there (ss -ltnp names it), or set another address"})
			continue
		}
		_ = ln.Close() // the port is free
	}
	if out == nil {
		return ok("the node does not run; its ports are free")
	}
	return out
}

// unreachableFinding reports an address that another node cannot dial. It is an Error only if the nodes themselves need the address.
func unreachableFinding(what, addr string, nodes []status.Node) Finding {
	f := Finding{Severity: Warning, What: what, Next: "correct advertised_listeners or raft.advertise, DNS, or the firewall between them"}
	isListener := func(n status.Node) bool { return slices.Contains(slices.Collect(maps.Values(n.Kafka)), addr) }

	switch {
	case isLoopback(addr):
		f.Why = "only clients on this machine can use such an address, which may be intended"
	case slices.ContainsFunc(nodes, isListener):
		f.Why = "clients on that machine cannot use this listener, which may be intended; clients elsewhere were not checked"
	default:
		f.Severity = Error
		f.Why = "that node cannot connect to this one"
	}
	return f
}

// reachFindings reports whether the other nodes reach this one, and how far their clocks differ.
func reachFindings(views map[int32]announce.PeerReach, nodes []status.Node) (out []Finding) {
	for _, id := range slices.Sorted(maps.Keys(views)) {
		v := views[id]
		if v.Error != "" {
			out = append(out, unknown("check that node's log", "node %d does not say whether it reaches this one: %s", id, v.Error)...)
			continue
		}
		for _, addr := range slices.Sorted(maps.Keys(v.DialErrors)) {
			if why := v.DialErrors[addr]; why != "" {
				out = append(out, unreachableFinding(fmt.Sprintf("node %d does not reach %s, which this node advertises: %s", id, addr, why), addr, nodes))
			}
		}
		if v.ClockOffset.Abs() > maxClockSkew+v.Uncertainty {
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the clock of node %d is %s off, compared with this node's", id, v.ClockOffset.Round(10*time.Millisecond)),
				Why: "a node whose clock is far from the majority's does not lead, each broker compacts by its own clock, and logs cannot be compared", Next: "synchronize the clocks with chrony or ntpd"})
		}
	}
	return out
}

// fromStatusFinding converts a finding of lockstep status.
func fromStatusFinding(f finding.Finding) Finding {
	if f.Level == finding.Warning {
		return Finding{Severity: Warning, Kind: f.Kind, What: f.What, Why: "the running node reports this as a warning", Next: f.Step()}
	}
	return Finding{Severity: Error, Kind: f.Kind, What: f.What, Why: "the cluster is not healthy", Next: f.Step()}
}

// handshakeFindings warns if a peer accepts a connection but the TLS handshake times out. This suggests an MTU problem, because the TLS
// handshake needs full-size packets and the TCP handshake does not.
func handshakeFindings(ctx context.Context, c net.Conn, p Peer) []Finding {
	// Only the arrival of the peer's messages matters. Closing before the handshake ends keeps a warning out of the peer's log.
	err := tls.Client(c, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { return c.Close() }}).HandshakeContext(ctx)
	if !errors.Is(err, context.DeadlineExceeded) {
		return nil
	}

	return []Finding{{Severity: Warning, What: fmt.Sprintf("%s accepts a connection, but the TLS handshake times out", p.Address),
		Why:  "large packets may be lost on the way, or that node hangs; nothing is replicated to it",
		Next: "check the MTU of both machines and of tunnels between them (ping -M do -s 1472 HOST), and that firewalls pass ICMP"}}
}
