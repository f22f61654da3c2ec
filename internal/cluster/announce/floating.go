package announce

import (
	"net/netip"
	"slices"
)

// FloatingReport is the state of the floating addresses (virtual IPs) on a node's machine.
type FloatingReport struct {
	Addresses []FloatingAddress `json:"addresses"`
	// HardwareAddrs are the machine's MAC addresses, separated by spaces. Peers use them to tell the ARP responses of a member from
	// those of an unknown machine.
	HardwareAddrs string `json:"hardware_addrs,omitempty"`
}

// FloatingAddress is the state of one floating address on the reporting node's machine.
type FloatingAddress struct {
	Node       int32      `json:"node"` // the node that owns the address
	Address    netip.Addr `json:"address"`
	Held       bool       `json:"held,omitempty"`
	CanStandIn bool       `json:"offered,omitempty"` // the reporting node could take the address over
	// ForeignMAC is the MAC address of a machine that has used the address, and that the reporting node does not know as a member.
	ForeignMAC string `json:"stranger,omitempty"`
}

// Entry returns the entry of an address, which is zero if there is none. r may be nil.
func (r *FloatingReport) Entry(addr netip.Addr) FloatingAddress {
	if r != nil {
		for _, a := range r.Addresses {
			if a.Address == addr {
				return a
			}
		}
	}
	return FloatingAddress{}
}

// MissingAddress reports whether the node's machine does not hold its floating address, so that clients cannot reach it.
func (a *Announcement) MissingAddress() bool {
	return a.Floating != nil && slices.ContainsFunc(a.Floating.Addresses, func(f FloatingAddress) bool { return f.Node == a.Node && !f.Held })
}
