//go:build e2e

package floating

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestFloatingDoesNoHarm has a stranger on an address, dead helpers, and a network that delivers nothing to an address.
func TestFloatingDoesNoHarm(t *testing.T) {
	if !harness.InOwnNetwork(t) {
		return
	}

	const stranger, its = 4, "02:00:00:00:00:04"
	machines, all := harness.NewMachines(t, stranger), []int{1, 2, 3, stranger}
	harness.RunOn(t, machines[stranger], "ip link set eth0 address "+its+"; ip address add 192.0.2.11/24 dev eth0")
	o := siteOpts()
	o.NoWait = true
	s := harness.NewSite(t, machines, o)

	t.Log("an occupied address is refused, and clients use the other nodes")
	awaitStatus(s.Node(2), t, "NOT HEALTHY", "node 1: it does not hold its floating address 192.0.2.11: the machine "+its+" has used it")
	awaitHolders(s, all, stranger, 2, 3)
	if err := harness.CreateTopic(t.Context(), s.Node(2).KafkaAddr(), topic, partitions, 3); err != nil {
		t.Fatal(err)
	}
	w := startClients(s)
	awaitWrites(t, w)

	t.Log("it stays free while that machine restarts, until the operator restarts the helper")
	harness.RunOn(t, machines[stranger], "ip address del 192.0.2.11/24 dev eth0")
	harness.Pause(t.Context(), settleWithin)
	if holders, err := s.Holders(all); err != nil || holders[1] != nil {
		t.Fatalf("the stranger's address is on machines %v (%v)", holders[1], err)
	}
	awaitStatus(s.Node(2), t, "systemctl restart lockstep-floating")
	signal(syscall.SIGTERM, ofHelper)(s, 1)
	s.StartHelper(1)
	awaitHolders(s, all, 1, 2, 3)
	s.WaitHealthy()
	s.BringLeadersHome()

	withoutHelpers(s, w)
	askTheDoctor(s)
	killedAndSilent(s)
	withoutOwnAddress(s)
	addedByTheOperator(s)
	checkRecords(s, w)
}

func withoutOwnAddress(s *harness.Site) {
	t, m := s.T, s.Machines[3]
	t.Log("an interface that has lost its own address keeps no floating one, also from a helper that was killed")
	for _, killed := range []bool{false, true} {
		s.WaitHealthy()
		awaitHolders(s, nodeIDs, 1, 2, 3)
		if killed {
			signal(syscall.SIGKILL, ofHelper)(s, 3)
		}
		harness.RunOn(t, m, "ip address del 192.0.2.3/24 dev eth0")
		if killed {
			s.StartHelper(3)
		}

		awaitBare(t, m)
		harness.RunOn(t, m, "ip address add 192.0.2.3/24 dev eth0")
	}
}

func addedByTheOperator(s *harness.Site) {
	t, m := s.T, s.Machines[2]
	t.Log("the helper leaves an address alone that the operator has added")
	s.WaitHealthy()
	awaitHolders(s, nodeIDs, 1, 2, 3)
	signal(syscall.SIGKILL, ofNode)(s, 1)
	awaitHolders(s, nodeIDs, 2, 2, 3)

	// The helper is frozen, so that it cannot add its own in between.
	signal(syscall.SIGSTOP, ofHelper)(s, 2)
	harness.RunOn(t, m, "ip address flush dev eth0 to 192.0.2.11; ip address add 192.0.2.11/32 dev eth0")
	signal(syscall.SIGCONT, ofHelper)(s, 2)
	awaitStatus(s.Node(2), t, "already one of this machine's own addresses")
	harness.Pause(t.Context(), settleWithin/2) // longer than any address lives without a renewal

	harness.RunOn(t, m, "ip address del 192.0.2.11/32 dev eth0") // it fails if the address is gone
	startNode(s, 1)
}

func killedAndSilent(s *harness.Site) {
	t := s.T
	t.Log("clients are asked to refresh after a silent failure, and not after a kill")
	const event = "a node has stopped responding"
	before := len(s.LogLines(event))

	signal(syscall.SIGKILL, ofNode)(s, 1)
	awaitHolders(s, nodeIDs, 2, 2, 3)
	if got := len(s.LogLines(event)) - before; got != 0 {
		t.Errorf("%d nodes have taken a kill for a silent failure", got)
	}
	startNode(s, 1)
	s.WaitHealthy()

	s.Machines.Unplug(t, 1)
	awaitStatus(s.Node(3), t, "192.0.2.11 of node 1 is held by node 2")
	harness.WaitFor(t, "a silent failure on both other nodes", settleWithin, func(context.Context) error {
		if got := len(s.LogLines(event)) - before; got != 2 {
			return fmt.Errorf("%d have counted one", got)
		}
		return nil
	})
	s.Machines.Plug(t, 1)
}

func withoutHelpers(s *harness.Site, w *harness.Workload) {
	t := s.T
	t.Log("a helper that is killed, frozen or stopped takes no node from its clients")
	changes := len(s.LogLines("leader changed"))
	for id, signal := range map[int]syscall.Signal{1: syscall.SIGKILL, 2: syscall.SIGSTOP, 3: syscall.SIGTERM} {
		if err := s.Helpers[id].Signal(signal); err != nil {
			t.Fatal(err)
		}
	}

	harness.Pause(t.Context(), 5*time.Second) // longer than any address lives without a renewal
	awaitStatus(s.Node(1), t, "  healthy  ", "nodes 1, 2 and 3: its helper for floating addresses does not respond", "192.0.2.12 of node 2 is held by node 2")
	awaitHolders(s, nodeIDs, 1, 2, 3)
	awaitWrites(t, w)

	if err := s.Helpers[2].Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	s.StartHelper(1)
	s.StartHelper(3)
	if now := s.LogLines("leader changed"); len(now) != changes {
		t.Errorf("leaders have changed: %s", strings.Join(now, "\n"))
	}
}

func askTheDoctor(s *harness.Site) {
	t := s.T
	t.Log("doctor tells a network that lets addresses move from one that does not, and names wrong addresses")
	harness.Says(t, doctor(s, 1), "ok", "192.0.2.12 of node 2 is held by node 2, and is reachable")

	harness.RunOn(t, s.Machines[2], "nft add rule ip cut in ip saddr 192.0.2.1 ip daddr 192.0.2.12 drop")
	harness.RunOn(t, s.Machines[1], "ip address add 192.0.2.14/32 dev eth0")
	found := doctor(s, 1, "floating.addresses=1=198.51.100.1,2=192.0.2.12,3=192.0.2.255,4=192.0.2.14")
	harness.RunOn(t, s.Machines[2], "nft flush chain ip cut in")

	harness.Says(t, found, "error", "this machine does not reach it")
	harness.Says(t, found, "error", "no network interface of this machine is in its subnet")
	harness.Says(t, found, "error", "reserved in the subnet")
	harness.Says(t, found, "error", "this machine's own address")
}
