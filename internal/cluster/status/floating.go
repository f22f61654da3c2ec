package status

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"lockstep/internal/cluster/monitor"
)

// FloatingAddress says which of the running nodes hold a floating address.
type FloatingAddress struct {
	Node    int32      `json:"node"` // whose address it is
	Address netip.Addr `json:"address"`
	HeldBy  []int32    `json:"held_by"`
}

// String says it in words.
func (a FloatingAddress) String() string {
	if len(a.HeldBy) == 0 {
		return fmt.Sprintf("%s of node %d is held by no node that is up", a.Address, a.Node)
	}
	return fmt.Sprintf("%s of node %d is held by %s", a.Address, a.Node, NodeList(a.HeldBy))
}

func floatingAddresses(announced map[int32]*monitor.Announcement) (all []FloatingAddress) {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if announced[id].Floating == nil {
			continue
		}

		for _, a := range announced[id].Floating.Addresses {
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
