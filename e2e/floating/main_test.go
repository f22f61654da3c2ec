//go:build e2e

// Package floating tests floating addresses on real kernels, with embedded brokers. TestCutOff of package compat measures what
// clients gain.
package floating

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	topic      = "floating"
	partitions = 3
	// settleWithin is how long an address may have no holder, or two.
	settleWithin = 10 * time.Second
)

var nodeIDs = []int{1, 2, 3}

func siteOpts() harness.SiteOpts {
	return harness.SiteOpts{Embedded: true, Floating: harness.FloatingIPv4}
}

// ipVersion has the floating addresses of one version of IP. With IPv6 the machines need addresses in 2001:db8::/64.
type ipVersion struct {
	name     string
	floating map[int]string
}

var ipVersions = []ipVersion{
	{"IPv4", harness.FloatingIPv4},
	{"IPv6", map[int]string{1: "2001:db8::11", 2: "2001:db8::12", 3: "2001:db8::13"}},
}

func (v ipVersion) siteOpts() harness.SiteOpts {
	o := siteOpts()
	o.Floating = v.floating
	return o
}

// awaitHolders waits until node N's address is on machine want[N-1] alone, among machines.
func awaitHolders(s *harness.Site, machines []int, want ...int) {
	s.T.Helper()
	harness.WaitFor(s.T, fmt.Sprint("the holders ", want), settleWithin, func(context.Context) error {
		holders, err := s.Holders(machines)
		for i, m := range want {
			if !slices.Equal(holders[i+1], []int{m}) {
				return fmt.Errorf("they are %v", holders)
			}
		}
		return err
	})
}

// awaitStatus waits until the text of a node's status has all parts.
func awaitStatus(n *harness.Node, t *testing.T, parts ...string) {
	t.Helper()
	harness.WaitFor(t, fmt.Sprintf("a status with %q", parts), 30*time.Second, func(ctx context.Context) error {
		text, _ := n.CLI(ctx, "status", "--verbose") // it fails if the cluster is not healthy
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
			return fmt.Errorf("it says:\n%s", text)
		}
		return nil
	})
}

// doctor runs on the node's machine.
func doctor(s *harness.Site, id int, sets ...string) (found []harness.Finding) {
	s.T.Helper()
	n := s.Node(id)
	args := []string{"doctor", "--config", n.ConfFile(), "-o", "json"}
	for _, set := range slices.Concat(n.Settings, sets) {
		args = append(args, "--set", set)
	}

	out, failed := s.Machines[id].Command(n.Bin, args...).Output()
	if err := json.Unmarshal(out, &found); err != nil {
		s.T.Fatalf("doctor: %v, %v: %s", failed, err, out)
	}
	return found
}

func startClients(s *harness.Site) *harness.Workload {
	return harness.StartWorkload(s.T, s.AppsSeeds(), topic, partitions, 50*time.Millisecond, "a")
}

func awaitWrites(t *testing.T, w *harness.Workload) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := w.H.WaitAcks(ctx, partitions, time.Now(), 5); err != nil {
		t.Fatal(err)
	}
}

// checkRecords ends the clients, and compares what they were told with each broker.
func checkRecords(s *harness.Site, w *harness.Workload) {
	s.T.Helper()
	s.WaitHealthy()
	ctx, cancel := context.WithTimeout(s.T.Context(), time.Minute)
	defer cancel()
	if err := w.StopProducing(ctx); err != nil {
		s.T.Fatal(err)
	}
	if err := w.WaitConsumed(ctx); err != nil {
		s.T.Error(err)
	}

	s.WaitBrokersHold(s.Nodes, topic, w.H.Ends())
	w.H.Check(s.ReadBrokers(s.Nodes, topic, partitions), partitions).Report(s.T)
	sent, acknowledged := w.H.Counts()
	s.T.Logf("%d records were sent, and %d acknowledged", sent, acknowledged)
}
