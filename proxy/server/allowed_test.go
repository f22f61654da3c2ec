package server

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestClientsThatAreNotAllowed(t *testing.T) {
	var allowed atomic.Bool
	f := newFixture(t, func(c *Config) { c.Listeners[0].Admits = func(net.Addr) bool { return allowed.Load() } })
	for range 3 {
		f.dial().closed()
	}
	allowed.Store(true)
	f.dial().alive()
	if got := f.log.lines("allowed_clients"); len(got) != 1 || !strings.Contains(got[0], "remote") {
		t.Errorf("the log has %q, want one line with the address", got)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(f.srv)
	families, err := registry.Gather()
	var counted float64
	for _, family := range families {
		if family.GetName() == "lockstep_connections_not_allowed_total" {
			counted = family.GetMetric()[0].GetCounter().GetValue()
		}
	}
	if counted != 3 {
		t.Errorf("%v refusals are counted (%v), want 3", counted, err)
	}
}
