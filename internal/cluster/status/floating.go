package status

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"lockstep/internal/cluster/announce"
)

// FloatingAddress says which of the running nodes hold a floating address.
type FloatingAddress struct {
	Node    int32      `json:"node"`    // the node that owns the address
	Address netip.Addr `json:"address"` // the IP address
	HeldBy  []int32    `json:"held_by"` // the running nodes that hold it now
}

// String describes which nodes hold the address.
func (a FloatingAddress) String() string {
	if len(a.HeldBy) == 0 {
		return fmt.Sprintf("%s of node %d is held by no node that is up", a.Address, a.Node)
	}
	return fmt.Sprintf("%s of node %d is held by %s", a.Address, a.Node, NodeList(a.HeldBy))
}

// floatingAddresses lists the floating addresses with their holders. own is this node's announcement, and may be nil.
func (r *Reporter) floatingAddresses(own *announce.Announcement) (all []FloatingAddress) {
	reports := r.monitor.FloatingReports()
	if own != nil && own.Floating != nil {
		reports[r.self] = own.Floating
	}

	for _, id := range slices.Sorted(maps.Keys(reports)) {
		for _, a := range reports[id].Addresses {
			i := slices.IndexFunc(all, func(known FloatingAddress) bool { return known.Address == a.Address })
			if i < 0 {
				i = len(all)
				all = append(all, FloatingAddress{a.Node, a.Address, []int32{}})
			}
			if a.Held {
				all[i].HeldBy = append(all[i].HeldBy, id)
			}
		}
	}

	slices.SortFunc(all, func(a, b FloatingAddress) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), a.Address.Compare(b.Address))
	})
	return all
}
