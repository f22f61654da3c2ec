package floating

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/finding"
)

// oneClient is a listener with one connection to a floating address.
type oneClient struct {
	net.Listener
	net.Conn
	ends connection
}

func (c oneClient) Accept() (net.Conn, error) { return c, nil }
func (c oneClient) Close() error              { return c.Conn.Close() }
func (c oneClient) LocalAddr() net.Addr       { return net.TCPAddrFromAddrPort(c.ends.Server) }
func (c oneClient) RemoteAddr() net.Addr      { return net.TCPAddrFromAddrPort(c.ends.Client) }

// connect returns the client's end of a connection to a node's address, which this machine accepts.
func (m *machine) connect(node int32) (net.Conn, connection) {
	ends := connection{netip.AddrPortFrom(ip(node), 9092), netip.MustParseAddrPort("198.51.100.7:40000")}
	client, server := net.Pipe()
	if _, err := m.keeper.TrackConnections(oneClient{Conn: server, ends: ends}).Accept(); err != nil {
		m.s.t.Fatal(err)
	}
	return client, ends
}

func isClosed(client net.Conn) bool {
	client.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := client.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

func (m *machine) wantFinding(kind finding.Kind, part string) {
	m.s.t.Helper()
	all := m.keeper.Findings()
	if !slices.ContainsFunc(all, func(f finding.Finding) bool { return f.Kind == kind && strings.Contains(f.What, part) }) {
		m.s.t.Errorf("node %d has no %s with %q: %v", m.id, kind, part, all)
	}
}

func TestAddressOfAnUnreachableMachineMovesAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		_, old := s.machines[1].connect(1)
		s.wait(time.Second)

		s.change(func() { s.machines[1].unplugged = true })
		s.wantHolders(time.Second, "after the cut", 2, 2, 3)
		s.change(func() {
			if !slices.Contains(s.reset, old) {
				t.Errorf("reset %v, want %v", s.reset, old)
			}
			if s.machines[1].has(ip(2)) || s.machines[1].has(ip(3)) {
				t.Error("a node without a majority stands in")
			}
		})

		borrowed, _ := s.machines[2].connect(1)
		own, _ := s.machines[2].connect(2)
		s.change(func() { s.machines[1].unplugged = false })
		s.wantHolders(time.Second, "after the return", 1, 2, 3)
		if !isClosed(borrowed) || isClosed(own) {
			t.Errorf("closed is the connection at the address that has left: %t, and at the one that stays: %t", isClosed(borrowed), isClosed(own))
		}
	})
}

func TestStandInWaitsForTheElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.change(func() { s.electing, s.machines[1].unplugged = true, true })
		s.wait(electionWait - time.Second)
		if got := s.holders(1); got != nil {
			t.Errorf("machine %v ends connections before their clients can find a leader", got)
		}
		s.wantHolders(2*time.Second, "although a partition has no leader", 2, 2, 3)
	})
}

func TestAddressFollowsItsNodeAndItsBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.machines[3].killNode()
		s.wantHolders(time.Second, "while a restart may follow", 1, 2, 3)
		s.wantHolders(2*time.Second, "without the node", 1, 2, 1)

		s.machines[3].startNode()
		s.wantHolders(time.Second, "with the node", 1, 2, 3)

		s.change(func() { s.machines[3].brokerIsDown = true })
		s.wantHolders(2*time.Second, "without the broker", 1, 2, 1)
		s.change(func() { s.machines[3].brokerIsDown = false })
		s.wantHolders(time.Second, "with the broker", 1, 2, 3)
	})
}

func TestNodeStaysReachableWhenItsHelperDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		m := s.machines[1]
		client, _ := m.connect(1)

		for _, end := range []func(){m.killHelper, m.endHelper} {
			end()
			s.wantHolders(time.Minute, "without the helper", 1, 2, 3)
			m.wantFinding(finding.CannotStandIn, "helper")
			if isClosed(client) || !m.keeper.Report().Entry(ip(1)).Held {
				t.Errorf("the connection is closed, or the node reports %v", m.keeper.Report())
			}

			m.startHelper()
			s.wantHolders(time.Second, "with a new helper", 1, 2, 3)
			if found := m.keeper.Findings(); found != nil || isClosed(client) {
				t.Errorf("the connection is closed, or the node has %v", found)
			}
		}

		// Nobody announces the address for machine 1, so the stand-in must.
		m.killHelper()
		s.change(func() { m.unplugged = true })
		s.wantHolders(time.Second, "after a cut", 2, 2, 3)
		s.change(func() { m.unplugged = false })
		s.wantHolders(time.Second, "after the return", 1, 2, 3)
	})
}

func TestAddressStaysWhereNodeAndHelperAreDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.machines[1].killHelper()
		s.machines[1].killNode()

		s.wantHolders(time.Minute, "without both", 1, 2, 3)
		if found := s.machines[2].keeper.Findings(); len(found) != 1 || !strings.Contains(found[0].Next, "bring the node back") {
			t.Errorf("node 2 reports %v", found)
		}
	})
}

func TestHelperThatStopsAfterItsNodeLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.machines[1].killNode()
		s.wait(100 * time.Millisecond)
		s.machines[1].endHelper()
		s.wantHolders(time.Second, "after both have stopped", 2, 2, 3)
	})
}

func TestHelperManagesOnlyConfiguredAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSubnet(t)
		m := s.machines[1]
		s.change(func() { s.machines[2].expires[ip(2)] = time.Time{} })
		m.startHelper()
		conn, err := s.sockets.Host(1).Dial(t.Context(), m.socket())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		asked, client := []netip.Addr{ip(1), ip(2), ip(9)}, netip.MustParseAddrPort("198.51.100.7:40000")
		for range 4 {
			reset := []connection{{netip.AddrPortFrom(ip(1), 22), client}, {netip.AddrPortFrom(ip(2), 9092), client}, {netip.AddrPortFrom(ip(9), 9092), client}}
			if err := send(conn, helperRequest{WantedAddrs: asked, TakeBackAddrs: asked, StaleConns: reset}); err != nil {
				t.Fatal(err)
			}
			s.wait(requestInterval)
		}

		s.change(func() {
			if len(m.expires) != 1 || !m.has(ip(1)) || s.reset != nil {
				t.Errorf("it holds %v, and has reset %v", m.expires, s.reset)
			}
		})
	})
}

// toggle injects one kind of fault into a machine, or ends it.
func (m *machine) toggle(fault int) {
	switch {
	case fault == 0:
		m.s.change(func() { m.unplugged = !m.unplugged })
	case fault == 1:
		m.s.change(func() { m.brokerIsDown = !m.brokerIsDown })
	case fault == 2 && m.stopNode != nil:
		m.killNode()
	case fault == 2:
		m.startNode()
	case fault == 3:
		m.s.change(func() { m.noCarrier = !m.noCarrier })
	case m.stopHelper != nil:
		m.killHelper()
	default:
		m.startHelper()
	}
}

func TestEveryAddressHasOneHolderAfterAnyFaults(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, random := runningSubnet(t), rand.New(rand.NewPCG(seed, 0))
				for step := range 20 {
					for range 1 + random.IntN(3) {
						s.machines[1+random.Int32N(3)].toggle(random.IntN(5))
						s.wait(time.Duration(random.IntN(2000)) * time.Millisecond)
					}

					s.wait(6 * time.Second)
					s.checkHolders(step)
				}
			})
		})
	}
}

func (s *subnet) checkHolders(step int) {
	able := func(m *machine) bool {
		return m.stopHelper != nil && m.stopNode != nil && !m.noCarrier && m.BrokerServes() && len(m.FloatingReports()) > 0
	}
	anyAble := able(s.machines[1]) || able(s.machines[2]) || able(s.machines[3])

	for node := int32(1); node <= 3; node++ {
		switch got := s.holders(node); {
		case len(got) > 1, len(got) == 0 && anyAble, able(s.machines[node]) && got[0] != node:
			s.t.Fatalf("step %d: the address of node %d is on %v", step, node, got)
		}
	}
}
