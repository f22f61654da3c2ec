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

// InterfaceFor returns the name of the network interface on which this machine would hold an address. It needs no capability.
func InterfaceFor(addr netip.Addr) (string, error) {
	device, _, _, err := findDevice(addr)
	if err != nil {
		return "", err
	}
	return device.Attrs().Name, nil
}

// findDevice returns the interface with the narrowest subnet that contains addr, that subnet, and whether a helper has already added
// addr. The interface must have a carrier, and an address of its own in that subnet.
func findDevice(addr netip.Addr) (device netlink.Link, subnet netip.Prefix, present bool, _ error) {
	all, err := listAddresses(addr)
	if err != nil {
		return nil, subnet, false, err
	}

	index := 0
	for _, a := range all {
		switch p := prefixOf(&a); {
		case p.Addr() == addr && !addedByHelper(&a):
			return nil, subnet, false, errors.New("the address is already one of this machine's own addresses")
		case p.Addr() == addr:
			present = true
		case p.Contains(addr) && p.Bits() > subnet.Bits():
			subnet = p.Masked()
			index = a.LinkIndex
		}
	}

	if index == 0 {
		return nil, subnet, false, errors.New("no network interface of this machine is in its subnet")
	}
	if subnet.Bits() < addr.BitLen()-1 && (addr == subnet.Addr() || addr.Is4() && !subnet.Contains(addr.Next())) {
		return nil, subnet, false, fmt.Errorf("the address is reserved in the subnet %s", subnet)
	}

	if device, err = netlink.LinkByIndex(index); err != nil {
		return nil, subnet, false, fmt.Errorf("read the interface of %s: %w", subnet, err)
	}
	switch attrs := device.Attrs(); {
	case len(attrs.HardwareAddr) != 6 || attrs.RawFlags&unix.IFF_NOARP != 0:
		return nil, subnet, false, fmt.Errorf("the address's subnet is on %s, which is not an Ethernet interface", attrs.Name)
	case attrs.RawFlags&unix.IFF_LOWER_UP == 0:
		return nil, subnet, false, fmt.Errorf("the interface %s has %w", attrs.Name, ErrNoCarrier)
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

// maxListAttempts limits the retries of a netlink dump. The kernel interrupts a dump whenever any address changes.
const maxListAttempts = 10

// listAddresses returns this machine's addresses of the same IP version as sample.
func listAddresses(sample netip.Addr) ([]netlink.Addr, error) {
	for attempt := 1; ; attempt++ {
		all, err := netlink.AddrList(nil, familyOf(sample))
		if err == nil {
			return all, nil
		}
		if !errors.Is(err, netlink.ErrDumpInterrupted) || attempt == maxListAttempts {
			return nil, fmt.Errorf("list this machine's addresses: %w", err)
		}
	}
}

// The helper marks its IPv4 addresses with a label suffix. IPv6 has no labels, so it uses two flags that few programs set together.
const (
	labelSuffix = ":ls"
	flagsV6     = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
)

// addedByHelper distinguishes the helper's addresses from those that an operator or keepalived has added.
func addedByHelper(a *netlink.Addr) bool {
	markedV6 := a.IP.To4() == nil && a.Flags&flagsV6 == flagsV6 && a.PreferedLft == 0
	return prefixOf(a).IsSingleIP() && (strings.HasSuffix(a.Label, labelSuffix) || markedV6)
}

// removeHelperAddress removes an address from every interface to which a helper has added it.
func removeHelperAddress(addr netip.Addr) error {
	all, err := listAddresses(addr)
	if err != nil {
		return err
	}

	for _, a := range all {
		if prefixOf(&a).Addr() != addr || !addedByHelper(&a) {
			continue
		}

		device := &netlink.Device{Index: a.LinkIndex}
		err := netlink.AddrDel(device, &netlink.Addr{IPNet: a.IPNet, Label: a.Label})
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) { // it may have expired meanwhile
			return explainPermissionError(fmt.Errorf("remove the address: %w", err), "CAP_NET_ADMIN")
		}
	}
	return nil
}

// maxRouters bounds the packets of one announcement, because switches limit the rate of ARP.
const maxRouters = 2

// findRouters returns the gateways of an interface's routes, from all routing tables, for the IP version of sample.
func findRouters(device netlink.Link, sample netip.Addr) (routers []netip.Addr) {
	add := func(index int, gateway []byte) {
		router, ok := netip.AddrFromSlice(gateway)
		if router = router.Unmap(); ok && index == device.Attrs().Index && len(routers) < maxRouters && !slices.Contains(routers, router) {
			routers = append(routers, router)
		}
	}

	// An error is ignored, because the next announcement lists the routes again.
	allTables := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	_ = netlink.RouteListFilteredIter(familyOf(sample), allTables, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		add(r.LinkIndex, r.Gw)
		for _, hop := range r.MultiPath {
			add(hop.LinkIndex, hop.Gw)
		}
		return true
	})
	return routers
}
