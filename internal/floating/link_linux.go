package floating

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// kernelLink implements link.
type kernelLink struct {
	neighbours
	addr   netip.Addr
	device netlink.Link

	closed atomic.Bool
	reader sync.WaitGroup
}

// Interface returns the name of the network interface on which this machine would hold an address. It needs no capability.
func Interface(addr netip.Addr) (string, error) {
	device, _, err := findDevice(addr)
	if err != nil {
		return "", err
	}
	return device.Attrs().Name, nil
}

// findDevice returns the interface with the narrowest subnet that has the address, and whether a helper has put it there.
func findDevice(addr netip.Addr) (device netlink.Link, present bool, _ error) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, false, fmt.Errorf("list this machine's addresses: %w", err)
	}

	var subnet netip.Prefix
	index := 0
	for _, a := range all {
		ip, _ := netip.AddrFromSlice(a.IP)
		bits, _ := a.Mask.Size()
		switch p := netip.PrefixFrom(ip.Unmap(), bits); {
		case p.Addr() == addr && !(p.IsSingleIP() && isMarked(&a)):
			return nil, false, errors.New("it is this machine's own address")
		case p.Addr() == addr:
			present = true
		case p.Contains(addr) && bits > subnet.Bits():
			subnet, index = p.Masked(), a.LinkIndex
		}
	}

	if index == 0 {
		return nil, false, errors.New("no network interface of this machine is in its subnet")
	}
	if subnet.Bits() < addr.BitLen()-1 && (addr == subnet.Addr() || addr.Is4() && !subnet.Contains(addr.Next())) {
		return nil, false, fmt.Errorf("it is reserved in its subnet %s", subnet)
	}

	if device, err = netlink.LinkByIndex(index); err != nil {
		return nil, false, fmt.Errorf("read the interface of %s: %w", subnet, err)
	}
	if at := device.Attrs(); len(at.HardwareAddr) != 6 || at.RawFlags&unix.IFF_NOARP != 0 {
		return nil, false, fmt.Errorf("its subnet is on %s, which is no Ethernet", at.Name)
	}
	return device, present, nil
}

// An address of the helper has a label that ends so. IPv6 has no labels, but few programs set both of these flags.
const (
	labelEnd = ":ls"
	flagsV6  = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
)

// isMarked tells the helper's addresses from those of the operator, or of keepalived.
func isMarked(a *netlink.Addr) bool {
	return strings.HasSuffix(a.Label, labelEnd) || a.IP.To4() == nil && a.Flags&flagsV6 == flagsV6 && a.PreferedLft == 0
}

func openLink(addr netip.Addr, claims chan<- claim) (link, bool, error) {
	device, present, err := findDevice(addr)
	if err != nil {
		return nil, false, err
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, false, fmt.Errorf("list this machine's interfaces: %w", err)
	}

	at := device.Attrs()
	n, err := openNeighbours(&net.Interface{Index: at.Index, MTU: at.MTU, Name: at.Name, HardwareAddr: at.HardwareAddr}, addr)
	if err != nil {
		return nil, false, withCapability(fmt.Errorf("listen on %s: %w", at.Name, err), "CAP_NET_RAW")
	}

	l := &kernelLink{neighbours: n, addr: addr, device: device}
	l.reader.Go(func() { l.passClaims(interfaces, claims) })
	return l, present, nil
}

func withCapability(err error, name string) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: the helper needs %s", err, name)
	}
	return err
}

// passClaims leaves out this machine's own: Linux responds on every interface of a subnet.
func (l *kernelLink) passClaims(own []net.Interface, claims chan<- claim) {
	for !l.closed.Load() {
		by := l.nextClaim()
		if by == nil || slices.ContainsFunc(own, func(i net.Interface) bool { return bytes.Equal(i.HardwareAddr, by) }) {
			continue
		}

		select {
		case claims <- claim{l.addr, by}:
		default: // the next probe finds that machine again
		}
	}
}

// entry is a single address, so that it changes no route. For IPv6 it is deprecated, or the machine's own connections would
// come from it.
func (l *kernelLink) entry(lifetime time.Duration) *netlink.Addr {
	a := &netlink.Addr{IPNet: &net.IPNet{IP: l.addr.AsSlice(), Mask: net.CIDRMask(l.addr.BitLen(), l.addr.BitLen())}}
	a.ValidLft = math.MaxUint32
	if lifetime > 0 {
		a.ValidLft = int(lifetime / time.Second)
	}

	if l.addr.Is4() {
		a.PreferedLft = a.ValidLft
		a.Label = fmt.Sprintf("%.*s%s", unix.IFNAMSIZ-1-len(labelEnd), l.device.Attrs().Name, labelEnd)
	} else {
		a.Flags = flagsV6
	}
	return a
}

func (l *kernelLink) add(lifetime time.Duration) error {
	was := l.device.Attrs()
	if now, err := netlink.LinkByIndex(was.Index); err != nil || !bytes.Equal(now.Attrs().HardwareAddr, was.HardwareAddr) {
		return fmt.Errorf("the interface %s has changed", was.Name)
	}

	if err := netlink.AddrReplace(l.device, l.entry(lifetime)); err != nil {
		return withCapability(fmt.Errorf("add it to %s: %w", was.Name, err), "CAP_NET_ADMIN")
	}
	return nil
}

func (l *kernelLink) remove() error {
	if err := netlink.AddrDel(l.device, l.entry(0)); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return withCapability(fmt.Errorf("remove it from %s: %w", l.device.Attrs().Name, err), "CAP_NET_ADMIN")
	}
	return nil
}

func (l *kernelLink) announce(at net.HardwareAddr) error {
	if at == nil {
		at = l.device.Attrs().HardwareAddr
	}
	return l.neighbours.announce(at)
}

// wake sends an empty ACK on each connection. The client responds with its own, and the kernel resets a connection that it does
// not know.
func (l *kernelLink) wake(all []connection) error {
	raw, err := net.ListenIP("ip:tcp", &net.IPAddr{IP: l.addr.AsSlice()})
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }() // everything is sent or lost by then

	// The helper must go on renewing. Segments to a dead client fill the socket's buffer.
	_ = raw.SetWriteBuffer(4 << 20)
	_ = raw.SetWriteDeadline(time.Now().Add(orderEvery))

	for _, c := range all {
		client := c.Client.Addr()
		if _, failed := raw.WriteToIP(emptyACK(c), &net.IPAddr{IP: client.AsSlice(), Zone: client.Zone()}); failed != nil {
			err = failed
		}
	}
	return err
}

func (l *kernelLink) close() {
	l.closed.Store(true)
	l.neighbours.close()
	l.reader.Wait()
}
