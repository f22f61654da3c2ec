package floating

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Interface returns the name of the network interface on which this machine would hold an address. It needs no capability.
func Interface(addr netip.Addr) (string, error) {
	device, _, _, err := findDevice(addr)
	if err != nil {
		return "", err
	}
	return device.Attrs().Name, nil
}

// findDevice returns the interface with the narrowest subnet that has the address, that subnet, and whether a helper has put
// the address there. The interface has a carrier, and an address of its own in that subnet.
func findDevice(addr netip.Addr) (device netlink.Link, subnet netip.Prefix, present bool, _ error) {
	all, err := listAddresses(addr)
	if err != nil {
		return nil, subnet, false, err
	}

	index := 0
	for _, a := range all {
		switch p := prefixOf(&a); {
		case p.Addr() == addr && !isMarked(&a):
			return nil, subnet, false, errors.New("it is this machine's own address")
		case p.Addr() == addr:
			present = true
		case p.Contains(addr) && p.Bits() > subnet.Bits():
			subnet, index = p.Masked(), a.LinkIndex
		}
	}

	if index == 0 {
		return nil, subnet, false, errors.New("no network interface of this machine is in its subnet")
	}
	if subnet.Bits() < addr.BitLen()-1 && (addr == subnet.Addr() || addr.Is4() && !subnet.Contains(addr.Next())) {
		return nil, subnet, false, fmt.Errorf("it is reserved in its subnet %s", subnet)
	}

	if device, err = netlink.LinkByIndex(index); err != nil {
		return nil, subnet, false, fmt.Errorf("read the interface of %s: %w", subnet, err)
	}
	switch at := device.Attrs(); {
	case len(at.HardwareAddr) != 6 || at.RawFlags&unix.IFF_NOARP != 0:
		return nil, subnet, false, fmt.Errorf("its subnet is on %s, which is not an Ethernet interface", at.Name)
	case at.RawFlags&unix.IFF_LOWER_UP == 0:
		return nil, subnet, false, fmt.Errorf("the interface %s has %w", at.Name, ErrNoCarrier)
	}
	return device, subnet, present, nil
}

func familyOf(addr netip.Addr) int {
	if addr.Is4() {
		return netlink.FAMILY_V4
	}
	return netlink.FAMILY_V6
}

func prefixOf(a *netlink.Addr) netip.Prefix {
	ip, _ := netip.AddrFromSlice(a.IP)
	bits, _ := a.Mask.Size()
	return netip.PrefixFrom(ip.Unmap(), bits)
}

// maxListings bounds the attempts to get a consistent list. The kernel interrupts one when any address changes, as when a container starts.
const maxListings = 10

// listAddresses returns this machine's addresses of the same IP version.
func listAddresses(like netip.Addr) ([]netlink.Addr, error) {
	for attempt := 1; ; attempt++ {
		all, err := netlink.AddrList(nil, familyOf(like))
		if err == nil {
			return all, nil
		}
		if !errors.Is(err, netlink.ErrDumpInterrupted) || attempt == maxListings {
			return nil, fmt.Errorf("list this machine's addresses: %w", err)
		}
	}
}

// An address of the helper has a label that ends so. IPv6 has no labels, but few programs set both of these flags.
const (
	labelEnd = ":ls"
	flagsV6  = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
)

// isMarked tells the helper's addresses from those of the operator, or of keepalived.
func isMarked(a *netlink.Addr) bool {
	return prefixOf(a).IsSingleIP() && (strings.HasSuffix(a.Label, labelEnd) || a.IP.To4() == nil && a.Flags&flagsV6 == flagsV6 && a.PreferedLft == 0)
}

// removeMarked removes an address wherever a helper has put it.
func removeMarked(addr netip.Addr) error {
	all, err := listAddresses(addr)
	if err != nil {
		return err
	}

	for _, a := range all {
		if prefixOf(&a).Addr() != addr || !isMarked(&a) {
			continue
		}

		device := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: a.LinkIndex}}
		err := netlink.AddrDel(device, &netlink.Addr{IPNet: a.IPNet, Label: a.Label})
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) { // it may have expired meanwhile
			return withCapability(fmt.Errorf("remove it: %w", err), "CAP_NET_ADMIN")
		}
	}
	return nil
}

// maxRouters bounds the packets of one announcement, because switches limit the rate of ARP.
const maxRouters = 2

// findRouters returns the gateways of an interface's routes of the same IP version, in all routing tables.
func findRouters(device netlink.Link, like netip.Addr) (routers []netip.Addr) {
	add := func(index int, gateway []byte) {
		router, ok := netip.AddrFromSlice(gateway)
		if router = router.Unmap(); ok && index == device.Attrs().Index && len(routers) < maxRouters && !slices.Contains(routers, router) {
			routers = append(routers, router)
		}
	}

	// After an error, the next announcement finds the rest.
	_ = netlink.RouteListFilteredIter(familyOf(like), &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		add(r.LinkIndex, r.Gw)
		for _, hop := range r.MultiPath {
			add(hop.LinkIndex, hop.Gw)
		}
		return true
	})
	return routers
}
