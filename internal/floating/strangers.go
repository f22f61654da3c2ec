package floating

import (
	"cmp"
	"net/netip"

	"lockstep/internal/cluster/monitor"
)

// judgeOccupants marks the addresses whose last occupant is not known as a member's machine. That machine's silence does not make
// the address free: it may be restarting, and its clients would come here. The helper remembers the occupant, so that a restart of
// the node does not end the refusal.
//
// It also returns the occupants that the helper should remember instead: none once a member holds the address, and otherwise the
// stranger that the address's own node has seen.
func (k *Keeper) judgeOccupants(now conditions, reports map[int32]*monitor.FloatingReport) (judged conditions, occupants map[netip.Addr]string) {
	k.members.record(k.self, k.Report().HardwareAddrs)
	for id, r := range reports {
		k.members.record(id, r.HardwareAddrs)
	}

	judged, occupants = make(conditions), make(map[netip.Addr]string)
	for _, a := range k.addresses {
		c, known := now[a.Address]
		if !known {
			continue
		}

		occupant := cmp.Or(reports[a.Node].Of(a.Address).Stranger, c.LastOccupant)
		if c.Phase == held || heldElsewhere(a, reports, k.self) {
			occupant = ""
		}
		if occupant != c.LastOccupant {
			occupants[a.Address] = occupant
		}
		if !k.members.has(occupant) {
			c.stranger = occupant
		}
		judged[a.Address] = c
	}
	return judged, occupants
}
