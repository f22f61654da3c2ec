package floating

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/finding"
)

func TestInterfaceWithoutCarrierHasNoAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		m := s.machines[1]
		client, ends := m.connect(1)
		s.wait(time.Second)

		adds := 0
		s.change(func() { m.noCarrier, adds = true, m.adds })
		s.wantHolders(2*time.Second, "without a carrier", 2, 2, 3)
		m.wantFinding(finding.AddressNotHeld, "no carrier")
		m.wantFinding(finding.CannotStandIn, "no carrier")

		s.wait(time.Minute)
		open := !isClosed(client)
		s.change(func() {
			if len(m.expires) > 0 || m.adds != adds {
				t.Errorf("the interface has %v, after %d more additions", m.expires, m.adds-adds)
			}
			if !open || !slices.Contains(s.reset, ends) {
				t.Errorf("the node has closed a connection that the stand-in must reset; it has reset %v", s.reset)
			}
		})

		s.change(func() { m.noCarrier = false })
		s.wantHolders(2*time.Second, "with the carrier", 1, 2, 3)
	})
}

func TestAddressDoesNotMoveToAWiderSubnet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		m := s.machines[1]
		s.change(func() { m.widerOnly = true })
		s.wantHolders(time.Minute, "without the interface's own address", 2, 2, 3)
		m.wantFinding(finding.AddressNotHeld, "only in the wider 192.0.0.0/16")

		s.change(func() { m.widerOnly = false })
		s.wantHolders(3*time.Second, "with that address", 1, 2, 3)

		s.change(func() { m.widerOnly = true })
		m.endHelper()
		m.startHelper()
		s.wantHolders(3*time.Second, "after the helper's restart", 1, 2, 3)
	})
}

func (s *subnet) occupy(node int32) {
	s.change(func() { s.machines[foreign].expires[ip(node)] = time.Time{} })
}

func (s *subnet) vacate() { s.change(func() { clear(s.machines[foreign].expires) }) }

func (s *subnet) wantNoHolder(node int32, when string) {
	s.t.Helper()
	s.wait(time.Minute)
	if got := s.holders(node); got != nil {
		s.t.Fatalf("%s: the address of node %d is on %v", when, node, got)
	}
}

func TestAddressOfAForeignMachineIsNotTakenWhileThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSubnet(t)
		owner := s.machines[1]
		s.occupy(1)
		s.startAll()
		s.wantHolders(time.Minute, "beside a foreign machine", foreign, 2, 3)
		owner.wantFinding(finding.AddressNotHeld, mac(foreign).String())
		if k := s.machines[2].keeper; k.Findings() != nil || slices.Contains(k.HeldAddresses(), ip(1).String()) {
			t.Errorf("node 2 reports %v, and takes %v for the cluster's", k.Findings(), k.HeldAddresses())
		}

		s.vacate()
		s.wantNoHolder(1, "while the foreign machine restarts")
		for _, id := range []int32{2, 3} {
			s.machines[id].endHelper()
			s.machines[id].startHelper()
		}
		s.wantNoHolder(1, "after a restart of the other helpers")
		owner.killNode()
		s.wantNoHolder(1, "without the node")
		s.machines[2].wantFinding(finding.CannotStandIn, mac(foreign).String())
		owner.startNode()
		s.wantNoHolder(1, "after the node's restart")
		s.change(func() {
			if by, announced := s.cached[ip(1)]; announced {
				t.Errorf("machine %d has announced the foreign machine's address", by)
			}
		})

		owner.endHelper()
		owner.startHelper()
		s.wantHolders(time.Second, "after the helper's restart", 1, 2, 3)
		s.change(func() { owner.unplugged = true })
		s.wantHolders(time.Second, "when the others must stand in again", 2, 2, 3)
	})
}

func TestHolderReleasesTheAddressToAForeignMachinePermanently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.occupy(1)
		s.wantHolders(ownerConflictTimeout+3*renewInterval, "after the foreign machine's arrival", foreign, 2, 3)

		s.vacate()
		s.wantNoHolder(1, "while the foreign machine restarts")
	})
}

func TestMemberThatWasCutOffIsNotForeign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.change(func() { s.machines[1].cutOff = true })
		s.wantHolders(time.Minute, "while it responds", 1, 2, 3)

		s.change(func() { s.machines[1].unplugged = true })
		s.wantHolders(2*time.Second, "when it has lost its power too", 2, 2, 3)
	})
}

func TestNodeThatStartsAloneTakesItsAddressBackLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		m := s.machines[1]
		m.killNode()
		s.wait(5 * time.Second)

		s.change(func() { m.cutOff = true })
		m.startNode()
		s.wantHolders(time.Minute, "while it does not reach the stand-in", 2, 2, 3)
		s.change(func() { m.cutOff = false })
		s.wantHolders(time.Second, "when it does", 1, 2, 3)
	})
}

// With IPv6 a machine hears its own announcement of the next holder, as one more claim.
func TestLeavingMachineAnnouncesTheNextHolderOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		standIn := s.machines[2]
		s.machines[1].killNode()
		s.wantHolders(5*time.Second, "without the node", 2, 2, 3)

		s.change(func() {
			standIn.redirects = 0
			for range 20 {
				standIn.hear(ip(1), mac(1))
			}
		})
		s.wait(releaseDelay)
		s.change(func() {
			if standIn.redirects != 1 {
				t.Errorf("the stand-in has announced the next holder %d times", standIn.redirects)
			}
		})
	})
}
