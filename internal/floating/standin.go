package floating

import (
	"lockstep/configs"
	"lockstep/internal/cluster/monitor"
)

// standIn returns the node that should hold another's address, 0 if none should. All nodes compute it from the same reports.
// One that holds the address keeps it. Otherwise the next in the order of ids takes it, so that two addresses go to two nodes.
func standIn(a configs.FloatingAddress, reports map[int32]*monitor.FloatingReport) (best int32) {
	if reports[a.Node].Of(a.Address).Held {
		return 0
	}

	distance := func(id int32) uint32 { return uint32(id - a.Node) } // lower ids come after all higher ones
	bestHolds := false
	for id, r := range reports {
		entry := r.Of(a.Address)
		if id == a.Node || !entry.Offered {
			continue
		}
		if best == 0 || entry.Held && !bestHolds || entry.Held == bestHolds && distance(id) < distance(best) {
			best, bestHolds = id, entry.Held
		}
	}
	return best
}

// heldElsewhere reports whether another node than self says that it holds an address.
func heldElsewhere(a configs.FloatingAddress, reports map[int32]*monitor.FloatingReport, self int32) bool {
	for id, r := range reports {
		if id != self && r.Of(a.Address).Held {
			return true
		}
	}
	return false
}
