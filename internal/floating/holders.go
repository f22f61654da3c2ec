package floating

import (
	"cmp"
	"net/netip"

	"lockstep/configs"
	"lockstep/internal/cluster/announce"
)

// chooseStandIn returns the node that should hold another node's address, or 0. All nodes compute this from the same reports. A stand-in
// that holds the address keeps it. Otherwise the next node id after the owner's is chosen, so that the addresses get different stand-ins.
func chooseStandIn(a configs.FloatingAddress, reports map[int32]*announce.FloatingReport) (best int32) {
	if reports[a.Node].Entry(a.Address).Held {
		return 0
	}

	distance := func(id int32) uint32 { return uint32(id - a.Node) } // lower ids come after all higher ones
	bestHolds := false
	for id, r := range reports {
		entry := r.Entry(a.Address)
		if id == a.Node || !entry.CanStandIn {
			continue
		}
		if best == 0 || entry.Held && !bestHolds || entry.Held == bestHolds && distance(id) < distance(best) {
			best = id
			bestHolds = entry.Held
		}
	}
	return best
}

// heldElsewhere reports whether any node other than self reports that it holds the address.
func heldElsewhere(a configs.FloatingAddress, reports map[int32]*announce.FloatingReport, self int32) bool {
	for id, r := range reports {
		if id != self && r.Entry(a.Address).Held {
			return true
		}
	}
	return false
}

// markForeignOccupants marks the addresses whose last occupant is not a known member. Such an address is not free even if that machine
// stops responding: it may be restarting, and its clients would connect to this cluster. The helper remembers the occupant, so that
// the mark survives a restart of the node.
//
// occupants corrects the helper's LastOccupant. The value is empty once a member holds the address. Otherwise it is the foreign machine
// that the address's owner has seen.
func (k *Keeper) markForeignOccupants(status helperStatus, reports map[int32]*announce.FloatingReport) (marked helperStatus,
	occupants map[netip.Addr]string) {
	k.memberMACs.record(k.self, k.Report().HardwareAddrs)
	for id, r := range reports {
		k.memberMACs.record(id, r.HardwareAddrs)
	}

	marked = make(helperStatus)
	occupants = make(map[netip.Addr]string)
	for _, a := range k.addresses {
		s, known := status[a.Address]
		if !known {
			continue
		}

		occupant := cmp.Or(reports[a.Node].Entry(a.Address).ForeignMAC, s.LastOccupant)
		if s.Phase == held || heldElsewhere(a, reports, k.self) {
			occupant = ""
		}
		if occupant != s.LastOccupant {
			occupants[a.Address] = occupant
		}
		if !k.memberMACs.has(occupant) {
			s.foreignMAC = occupant
		}
		marked[a.Address] = s
	}
	return marked, occupants
}
