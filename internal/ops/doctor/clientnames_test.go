package doctor

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/floating"
	"lockstep/internal/testkit/testcert"
)

// newClientNames returns the checks of node 1 of two. hosts maps each name to its addresses, separated by spaces.
func newClientNames(t *testing.T, hosts map[string]string, certified ...string) *clientNameChecker {
	c := &clientNameChecker{interfaceFor: func(netip.Addr) (string, error) { return "eth0", nil }}
	c.cfg.Node.ID = 1
	c.cfg.Raft.Peers = []configs.Peer{{ID: 1, Address: "m1:7400"}, {ID: 2, Address: "m2:7400"}}
	c.cfg.Listeners = []configs.Listener{{Name: "SSL", Port: 9093}}
	c.cfg.AdvertisedListeners = []configs.Listener{{Name: "SSL", Host: "k1", Port: 9093}}
	c.cfg.SSL.CertFile = testcert.NewCA(t, "ca").Issue(t, "node", func(c *x509.Certificate) { c.DNSNames = certified }).CertFile

	c.lookUp = func(_ context.Context, _, host string) (all []netip.Addr, _ error) {
		for word := range strings.FieldsSeq(hosts[host]) {
			all = append(all, netip.MustParseAddr(word))
		}
		return all, nil
	}
	c.settings = func(context.Context) (map[string]string, error) { return nil, nil }
	c.dial = func(context.Context, string, string) (net.Conn, error) {
		conn, _ := net.Pipe()
		return conn, nil
	}
	c.status = func(context.Context) (status.Cluster, error) {
		return status.Cluster{
			Nodes: []status.Node{{ID: 1, Raft: "m1:7400", Kafka: map[string]string{"SSL": "k1:9093"}},
				{ID: 2, Raft: "m2:7400", Kafka: map[string]string{"SSL": "k2:9093"}}, {ID: 3, Raft: "witness:7400"}},
			Floating: []status.FloatingAddress{{Node: 2, Address: netip.MustParseAddr("192.0.2.12"), HeldBy: []int32{2}}},
		}, nil
	}
	return c
}

func TestFloatingAddresses(t *testing.T) {
	hosts := map[string]string{"m1": "192.0.2.1", "m2": "192.0.2.2", "k1": "192.0.2.11"}
	c := newClientNames(t, hosts, "k1")
	c.cfg.Floating.Addresses = []string{"1=192.0.2.11", "2=192.0.2.12"}
	find := func() []Finding { return runChecks(t.Context(), c.checks()) }

	has(t, find(), OK, "lets addresses move")
	has(t, find(), Unknown, "no node is seen to hold it")
	has(t, find(), Warning, "is not valid for k2")

	for _, failure := range []error{os.ErrDeadlineExceeded, syscall.ECONNREFUSED} {
		c.dial = func(context.Context, string, string) (net.Conn, error) { return nil, failure }
		has(t, find(), Error, "does not reach it")
	}

	hosts["k1"], hosts["m2"] = "192.0.2.1", "192.0.2.12"
	has(t, find(), Warning, "not only to this node's floating address")
	has(t, find(), Error, "raft.peers has this address for node 2")

	c.interfaceFor = func(netip.Addr) (string, error) { return "", errors.New("no such subnet") }
	has(t, find(), Error, "no such subnet")

	c.interfaceFor = func(netip.Addr) (string, error) { return "", floating.ErrNoCarrier }
	if found := find(); !strings.Contains(found[0].Next, "cable") {
		t.Errorf("without a carrier it says %v", found[0])
	}
}

func TestBrokerNeedsNoNameThatMoves(t *testing.T) {
	c := newClientNames(t, map[string]string{"m1": "192.0.2.1", "k1": "192.0.2.1", "alias": "192.0.2.12"})
	c.cfg.Floating.Addresses, c.cfg.BootstrapName = []string{"1=192.0.2.11", "2=192.0.2.12"}, "all"
	find := func(host string) []Finding {
		c.settings = func(context.Context) (map[string]string, error) {
			return map[string]string{"zookeeper.connect": host + ":2181/kafka"}, nil
		}
		return runChecks(t.Context(), c.checks())
	}

	for _, host := range []string{"k1", "alias", "all", "192.0.2.11"} {
		has(t, find(host), Error, "zookeeper.connect has "+host)
	}

	c.cfg.Raft.Peers[0].Address = "192.0.2.1:7400" // k1 may now be the machine's own name
	has(t, find("k1"), Warning, "zookeeper.connect has k1")
	c.cfg.AdvertisedListeners[0].Host = "alias"
	for _, host := range []string{"alias", "all", "192.0.2.11"} {
		has(t, find(host), Error, "zookeeper.connect has "+host)
	}

	c.cfg.Raft.Peers[0].Address = "m1:7400"
	c.cfg.AdvertisedListeners[0].Host = "m1" // as before the operator advertises new names
	has(t, find("m1"), OK, "the broker needs no floating or bootstrap name")

	c.settings = func(context.Context) (map[string]string, error) { return nil, syscall.ECONNREFUSED }
	has(t, c.checkQuorumHosts(t.Context()), Unknown, "does not return its settings")
}

func TestBootstrapName(t *testing.T) {
	hosts := map[string]string{"m1": "192.0.2.1", "m2": "192.0.2.2", "witness": "192.0.2.3", "all": "192.0.2.2 192.0.2.1"}
	c := newClientNames(t, hosts, "k1", "all")
	c.cfg.BootstrapName = "all"
	has(t, c.checkBootstrapName(t.Context()), OK, "every node with a broker")

	hosts["all"] = "192.0.2.1 192.0.2.3"
	has(t, c.checkBootstrapName(t.Context()), Warning, "not to node 2")
	has(t, c.checkBootstrapName(t.Context()), Warning, "[192.0.2.3], where no node")

	c.cfg.BootstrapName = "other"
	has(t, c.checkBootstrapName(t.Context()), Error, "is not valid for other")
}
