//go:build e2e

package floating

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lockstep/e2e/harness"
)

// The machines beside those of the nodes.
const (
	bareClient = 4 + iota
	walledClient
	dockerHost
	container
	router
	routedClient
)

var clientMachines = map[int]string{
	bareClient:   "on a bare machine",
	walledClient: "behind a stateful firewall",
	container:    "behind NAT",
	routedClient: "behind a router that ignores announcements",
}

// firewall has the rules that ufw and firewalld begin with. Machine 0 and the nodes reach every port from their own addresses.
var firewall = fmt.Sprintf(`nft 'table inet wall { chain in { type filter hook input priority 0; policy drop; iifname lo accept;
	ct state established,related accept; meta l4proto ipv6-icmp accept; ct state invalid drop;
	ip saddr { 192.0.2.1-192.0.2.3, 192.0.2.100 } accept; tcp dport %d accept; }; }'`, harness.AppsPort)

// The firewalls of the nodes' machines. Each adds to the one before. The settings are those of a network namespace.
var nodeFirewalls = []struct{ name, script string }{
	{"no firewall", "true"},
	{"a stateful firewall", firewall},
	{"strict connection tracking", "echo 0 >/proc/sys/net/netfilter/nf_conntrack_tcp_loose"},
}

// TestFloatingWakesEveryClient: a connection that waits at a silent machine is reset, whatever lies on its path.
func TestFloatingWakesEveryClient(t *testing.T) {
	for _, version := range ipVersions {
		t.Run(version.name, func(t *testing.T) {
			if !harness.InOwnNetwork(t) {
				return
			}

			s := harness.NewSite(t, machinesWithPaths(t), version.siteOpts())
			for _, wall := range nodeFirewalls {
				t.Log("the nodes have", wall.name)
				for _, id := range nodeIDs {
					harness.RunOn(t, s.Machines[id], wall.script)
				}
				wakeAll(s)
			}
		})
	}
}

func machinesWithPaths(t *testing.T) harness.Machines {
	machines := harness.NewMachines(t, routedClient)
	for id := 1; id <= routedClient; id++ {
		harness.RunOn(t, machines[id], fmt.Sprintf("ip address add 2001:db8::%d/64 dev eth0 nodad", id))
	}
	harness.RunOn(t, machines[walledClient], firewall)

	putBehind(t, machines, container, dockerHost)
	harness.RunOn(t, machines[dockerHost], "nft 'table inet nat { chain out { type nat hook postrouting priority srcnat; "+
		"oifname eth0 iifname port"+fmt.Sprint(container)+" masquerade; }; }'")

	putBehind(t, machines, routedClient, router)
	harness.RunOn(t, machines[router], "echo 1 >/proc/sys/net/ipv4/conf/eth0/drop_gratuitous_arp; echo 1 >/proc/sys/net/ipv6/conf/eth0/drop_unsolicited_na")
	for _, id := range nodeIDs {
		harness.RunOn(t, machines[id], fmt.Sprintf("ip route add default via 192.0.2.%d; ip route add default via 2001:db8::%[1]d", router))
	}
	return machines
}

// putBehind moves a machine's cable from the switch to another machine, which forwards its packets.
func putBehind(t *testing.T, machines harness.Machines, id, gateway int) {
	harness.RunOn(t, machines[0], fmt.Sprintf("ip link set port%d netns %d", id, machines[gateway].PID))
	harness.RunOn(t, machines[gateway], fmt.Sprintf(`ip link set port%d up
		ip address add 198.51.100.1/24 dev port%[1]d; echo 1 >/proc/sys/net/ipv4/ip_forward
		ip address add 2001:db8:1::1/64 dev port%[1]d nodad; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding`, id))
	harness.RunOn(t, machines[id], `ip address flush dev eth0 scope global
		ip address add 198.51.100.2/24 dev eth0; ip route add default via 198.51.100.1
		ip address add 2001:db8:1::2/64 dev eth0 nodad; ip route add default via 2001:db8:1::1`)
}

// wakeAll also shows, in the next round, that each client reaches the address again after its return.
func wakeAll(s *harness.Site) {
	const each, within = 20, 5 * time.Second
	t, waiting := s.T, make(map[int][]net.Conn)
	for id := range clientMachines {
		for range each {
			waiting[id] = append(waiting[id], connect(t, s.Machines[id], s.AppsAddr(1)))
		}
	}
	harness.Pause(t.Context(), 2*time.Second) // the nodes tell each other of the connections

	s.Machines.Unplug(t, 1)
	awaitHolders(s, []int{2, 3}, 2, 2, 3)
	harness.Pause(t.Context(), within)
	for id, all := range waiting {
		reset := 0
		for _, conn := range all {
			if errors.Is(readError(conn), syscall.ECONNRESET) {
				reset++
			}
		}
		if reset != each {
			t.Errorf("%s, %d of %d connections were reset", clientMachines[id], reset, each)
		}
	}

	s.Machines.Plug(t, 1)
	s.WaitHealthy()
	awaitHolders(s, nodeIDs, 1, 2, 3)
}

// readError returns os.ErrDeadlineExceeded for a connection that is open and idle.
func readError(conn net.Conn) error {
	conn.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	_, err := conn.Read(make([]byte, 1))
	return err
}

// connect returns a connection from a machine, on which a node has responded. It sends no keepalive, which would wake it too.
func connect(t *testing.T, from *harness.Machine, addr string) net.Conn {
	t.Helper()
	var conn net.Conn
	dialled := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked, so that the thread ends with this goroutine
		network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", from.PID))
		if err == nil {
			err = errors.Join(unix.Setns(int(network.Fd()), unix.CLONE_NEWNET), network.Close())
		}
		if err == nil {
			conn, err = (&net.Dialer{Timeout: 5 * time.Second, KeepAlive: -1}).Dial("tcp", addr)
		}
		dialled <- err
	}()
	if err := <-dialled; err != nil {
		t.Fatalf("from %s: %v", from.Host, err)
	}

	t.Cleanup(func() { conn.Close() })
	if _, err := (&harness.KeptConn{Conn: conn}).RoundTrip(t.Context(), harness.APIVersionsRequest(3)); err != nil {
		t.Fatal(err)
	}
	return conn
}
