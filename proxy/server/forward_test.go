package server

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/proxy"
)

// loseBroker leaves node 2, at addr, as the only one that serves.
func (f *fixture) loseBroker(ownHost, addr string) {
	host, port := splitAddr(addr)
	f.cluster.update(func(v *proxy.View) {
		v.Nodes[0] = proxy.Node{ID: 1, Listeners: map[string]proxy.Endpoint{testListener: {Host: ownHost, Port: 9092}}}
		v.Nodes[1] = proxy.Node{ID: 2, Alive: true, Listeners: map[string]proxy.Endpoint{testListener: {Host: host, Port: port}}}
	})
}

func TestLocalClientsAreForwardedWhileTheBrokerIsDown(t *testing.T) {
	var local, authorizes atomic.Bool
	other := newFixture(t, nil)
	f := newFixture(t, func(c *Config) {
		c.Admission.Forwards = func(net.Addr) bool { return local.Load() }
		c.BrokerAuthorizes = authorizes.Load
	})

	local.Store(true)
	authorizes.Store(true)
	f.dial().alive()

	f.loseBroker("one.example", other.addr)
	for _, condition := range []*atomic.Bool{&local, &authorizes} {
		condition.Store(false)
		f.dial().alive()
		condition.Store(true)
	}
	if n := len(other.srv.snapshot()); n != 0 {
		t.Fatalf("%d clients are forwarded without need or right", n)
	}

	client := f.dial()
	client.alive()
	if len(other.srv.snapshot()) != 1 {
		t.Fatal("the client is not forwarded")
	}

	f.cluster.update(func(v *proxy.View) { v.Nodes[0].Alive = true })
	client.closed()
}

func TestForwardedConnectionEndsBeforeANewACLCounts(t *testing.T) {
	simulate(t, forwardedConnectionEndsBeforeANewACLCounts)
}

func forwardedConnectionEndsBeforeANewACLCounts(t *testing.T, on network) {
	other := newFixtureOn(t, on, nil)
	f := newFixtureOn(t, on, func(c *Config) {
		c.Admission.Forwards = func(net.Addr) bool { return true }
		c.BrokerAuthorizes = func() bool { return true }
	})
	f.loseBroker("one.example", other.addr)

	client := f.dial()
	client.alive()
	_ = client.nc.SetDeadline(time.Now().Add(2 * forwardLifetime)) // the read reports a failure
	client.closed()
}

func TestTLSClientOfThisNodeIsNotForwarded(t *testing.T) {
	var reached atomic.Bool
	other := newFixture(t, func(c *Config) {
		c.Listeners[0].TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			reached.Store(true)
			return nil, errHelloRead
		}}
	})
	f := newFixture(t, func(c *Config) {
		c.Admission.Forwards = func(net.Addr) bool { return true }
		c.Listeners[0].TLS = new(tls.Config)
		c.Listeners[0].SASL = true
	})

	for _, c := range []struct {
		own, dialled string
		forwarded    bool
	}{
		{"one.example", "bus", true},
		{"one.example", "", true},
		{"one.example", "ONE.example", false},
		{"one", "", false},
		{"192.0.2.1", "", false},
	} {
		f.loseBroker(c.own, other.addr)
		_, err := tls.Dial("tcp", f.addr, &tls.Config{ServerName: c.dialled})
		if got := reached.Swap(false); got != c.forwarded {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
