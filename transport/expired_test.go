package transport

import (
	"crypto/x509"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// opens reports whether a node can open one more connection to another.
func opens(t *testing.T, from, to *testNode) bool {
	_, _, err := from.dial(testContext(t), to.cfg.Self.NodeID, kindCalls, 0)
	synctest.Wait()
	return err == nil
}

func TestExpiredCertificateServesOnlyWhoIsConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, on := newAuthority(t, "ours"), inMemory()
		files := ca.files(t, t.TempDir(), nodeCert("lockstep-node-1"), func(error) {}, ca)
		shared := ca.withTLS(t, x509.Certificate{DNSNames: []string{"lockstep-node-2", "lockstep-node-3"}}, ca)
		a := newNode(t, helloOf(1), admitAll, on, func(c *Config) { c.TLS = files.Current })
		b, late := newNode(t, helloOf(2), admitAll, on, shared), newNode(t, helloOf(3), admitAll, on, shared)
		other := newNode(t, helloOf(2), admitAll, on, ca.withTLS(t, nodeCert("lockstep-node-2"), ca), func(c *Config) { c.Listen = "other:7400" })
		a.limits.idle, b.limits.idle = 24*time.Hour, 24*time.Hour // the test's connections send no pings
		serveAll(t, a, b, late)
		other.SetPeer(1, a.Addr().String())

		first, _, err := a.dial(testContext(t), 2, kindCalls, 0)
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Hour)

		if !opens(t, a, b) || !opens(t, b, a) {
			t.Error("connected nodes cannot open another connection")
		}

		// These two trust node 1's certificate, so that node 1 alone decides.
		for _, n := range []*testNode{late, other} {
			pipe, _ := net.Pipe()
			c, _ := n.reg.add(pipe, false)
			leaf := files.Current().Certificates[0].Leaf
			c.node, c.valid = 1, validity{leaf, leaf.NotAfter}
			n.reg.markEstablished(c)
			if opens(t, n, a) {
				t.Errorf("node %d is let in with an expired certificate that it was not connected with", n.cfg.Self.NodeID)
			}
		}
		if opens(t, a, late) {
			t.Error("node 3 is dialled with the expired certificate that node 2 is connected with")
		}

		trusted := files.Current().ClientCAs
		files.Current().ClientCAs = x509.NewCertPool()
		if opens(t, a, b) || opens(t, b, a) {
			t.Error("a certificate is accepted although its CA was removed")
		}
		files.Current().ClientCAs = trusted

		first.Close()
		synctest.Wait()
		if opens(t, a, b) || opens(t, b, a) {
			t.Error("connections that began after the expiry vouch for new ones")
		}
	})
}

func TestSilentConnectionsDoNotKeepPeersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, inMemory())
		serveAll(t, a, b)
		for range 2 * maxHandshakes {
			dialRaw(t, b)
		}
		synctest.Wait()

		if n := b.reg.count(func(*conn) bool { return true }); n != maxHandshakes {
			t.Errorf("%d connections are open, want %d", n, maxHandshakes)
		}
		if !opens(t, a, b) {
			t.Error("a peer cannot connect")
		}
	})
}
