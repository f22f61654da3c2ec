//go:build e2e

package sick

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// nameServer is the only one of the test's namespaces. When it is dead it says nothing.
type nameServer struct {
	dead     atomic.Bool
	answered atomic.Int64
}

// serveNames names the machines, and resolves those names.
func serveNames(t *testing.T, machines harness.Machines) *nameServer {
	addresses := map[string]net.IP{}
	for id, m := range machines {
		m.Name = fmt.Sprintf("kafka-%d.example", id)
		addresses[fmt.Sprintf("\x07kafka-%d\x07example", id)] = net.ParseIP(m.Host).To4()
	}

	conf := filepath.Join(t.TempDir(), "resolv.conf")
	check(t, os.WriteFile(conf, []byte("nameserver "+machines[0].Host+"\n"), 0o644))
	check(t, syscall.Mount(conf, "/etc/resolv.conf", "", syscall.MS_BIND, "")) // the mounts are the test's own

	conn, err := net.ListenPacket("udp", machines[0].Addr(53))
	check(t, err)
	t.Cleanup(func() { conn.Close() })

	s := &nameServer{}
	go func() {
		query := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			if !s.dead.Load() {
				s.answered.Add(1)
				_, _ = conn.WriteTo(answer(query[:n], addresses), from) // a resolver asks again
			}
		}
	}()
	return s
}

// answer responds to a query with one question (RFC 1035, 4.1).
func answer(query []byte, addresses map[string]net.IP) []byte {
	const header, typeA, noSuchName = 12, 1, 3
	name, rest, _ := bytes.Cut(query[header:], []byte{0})
	response := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, name, []byte{0}, rest[:4])

	ip, known := addresses[string(name)]
	switch {
	case !known:
		response[3] |= noSuchName
	case rest[1] == typeA:
		response[7] = 1
		response = slices.Concat(response, []byte{0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 60, 0, 4}, ip)
	}
	return response
}

// dropLargePackets loses packets above 1,400 bytes between a node and its peers, until the returned function is called.
func (s *site) dropLargePackets(around *harness.Node) (end func()) {
	const rule = "nft add rule ip cut in ip saddr %s meta length gt 1400 counter drop"
	for _, peer := range s.Others(around.ID) {
		harness.RunOn(s.T, peer.Broker.Machine, fmt.Sprintf(rule, around.Broker.Machine.Host))
		harness.RunOn(s.T, around.Broker.Machine, fmt.Sprintf(rule, peer.Broker.Machine.Host))
	}

	return func() {
		harness.RunOn(s.T, s.Others(around.ID)[0].Broker.Machine, "nft list chain ip cut in | grep 'packets [1-9]'")
		for _, n := range s.Nodes {
			harness.RunOn(s.T, n.Broker.Machine, "nft flush chain ip cut in")
		}
	}
}

// forgetAfter is far shorter than real firewalls wait.
const forgetAfter = 20 * time.Second

// raiseFirewall makes each machine drop, without a word, the packets of a connection that was silent for forgetAfter.
func raiseFirewall(t *testing.T, machines harness.Machines) {
	script := strings.NewReplacer("FLOW", "ip saddr . tcp sport . tcp dport", "TIME", forgetAfter.String()).Replace(`nft -f - <<END
table ip firewall {
	set known { type ipv4_addr . inet_service . inet_service; flags dynamic, timeout; timeout TIME; size 65535; }
	chain in {
		type filter hook input priority 0;
		tcp flags & syn == syn update @known { FLOW } accept
		FLOW @known update @known { FLOW } accept
		meta l4proto tcp drop
	}
	chain out { # lets the refusal of a new connection in
		type filter hook output priority 0;
		tcp flags & syn == syn update @known { ip daddr . tcp dport . tcp sport }
	}
}
END`)
	for _, m := range machines {
		harness.RunOn(t, m, script)
	}
}

// idleUntilForgotten waits until the firewall has forgotten a connection without keep-alives.
func (s *site) idleUntilForgotten() {
	listener, err := (&net.ListenConfig{KeepAlive: -1}).Listen(s.T.Context(), "tcp", s.machines[0].Addr(0))
	check(s.T, err)
	defer listener.Close()
	near, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", listener.Addr().String())
	check(s.T, err)
	defer near.Close()
	far, err := listener.Accept()
	check(s.T, err)
	defer far.Close()

	harness.Pause(s.T.Context(), forgetAfter*3/2)

	_, err = near.Write([]byte{0})
	check(s.T, err)
	far.SetReadDeadline(time.Now().Add(time.Second))
	if _, err := far.Read(make([]byte, 1)); !os.IsTimeout(err) {
		s.T.Fatalf("the firewall did not forget an idle connection: %v", err)
	}
}
