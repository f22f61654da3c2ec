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
	prefix netip.Prefix
	macs   string // this machine's MAC addresses

	closed atomic.Bool
	reader sync.WaitGroup
}

// openLink opens the interface for an address. If that fails, it removes the address in case an earlier helper left it behind.
func openLink(addr netip.Addr, claims chan<- claim) (_ link, present bool, err error) {
	defer func() {
		if err != nil {
			_ = removeHelperAddress(addr) // the next attempt tries again
		}
	}()

	device, subnet, present, err := findDevice(addr)
	if err != nil {
		return nil, false, err
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, false, fmt.Errorf("list this machine's interfaces: %w", err)
	}

	attrs := device.Attrs()
	n, err := openNeighbours(&net.Interface{Index: attrs.Index, MTU: attrs.MTU, Name: attrs.Name, HardwareAddr: attrs.HardwareAddr}, addr)
	if err != nil {
		return nil, false, explainPermissionError(fmt.Errorf("listen on %s: %w", attrs.Name, err), "CAP_NET_RAW")
	}

	l := &kernelLink{neighbours: n, addr: addr, device: device, prefix: subnet, macs: listHardwareAddrs(attrs.HardwareAddr, interfaces)}
	l.reader.Go(func() { l.forwardClaims(interfaces, claims) })
	return l, present, nil
}

// maxHardwareAddrs keeps the node's report small on a machine with many containers, whose interfaces are listed last.
const maxHardwareAddrs = 16

// listHardwareAddrs lists all MAC addresses, starting with primary, because Linux responds to ARP on every interface in a subnet.
func listHardwareAddrs(primary net.HardwareAddr, interfaces []net.Interface) string {
	all := []string{primary.String()}
	for _, i := range interfaces {
		text := i.HardwareAddr.String()
		if len(i.HardwareAddr) == len(primary) && len(all) < maxHardwareAddrs && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return strings.Join(all, " ")
}

func (l *kernelLink) hardwareAddrs() string { return l.macs }

func (l *kernelLink) subnet() netip.Prefix { return l.prefix }

func explainPermissionError(err error, name string) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: the helper needs %s", err, name)
	}
	return err
}

// forwardClaims passes other machines' claims to the helper. It skips the responses of this machine's other interfaces.
func (l *kernelLink) forwardClaims(localInterfaces []net.Interface, claims chan<- claim) {
	for !l.closed.Load() {
		mac := l.nextClaim()
		if mac == nil || slices.ContainsFunc(localInterfaces, func(i net.Interface) bool { return bytes.Equal(i.HardwareAddr, mac) }) {
			continue
		}

		select {
		case claims <- claim{l.addr, mac}:
		default: // dropping the claim is safe, because the next probe finds that machine again
		}
	}
}

// netlinkAddr returns the address with a full-length prefix, so that it adds no route. An IPv6 address is marked as deprecated, or the
// machine would use it as the source of its own connections.
func (l *kernelLink) netlinkAddr(lifetime time.Duration) *netlink.Addr {
	a := &netlink.Addr{IPNet: &net.IPNet{IP: l.addr.AsSlice(), Mask: net.CIDRMask(l.addr.BitLen(), l.addr.BitLen())}}
	a.ValidLft = math.MaxUint32
	if lifetime > 0 {
		a.ValidLft = int(lifetime / time.Second)
	}

	if l.addr.Is4() {
		a.PreferedLft = a.ValidLft
		a.Label = fmt.Sprintf("%.*s%s", unix.IFNAMSIZ-1-len(labelSuffix), l.device.Attrs().Name, labelSuffix)
	} else {
		a.Flags = flagsV6
	}
	return a
}

func (l *kernelLink) check() error {
	device, _, _, err := findDevice(l.addr)
	if err != nil {
		return err
	}
	was := l.device.Attrs()
	now := device.Attrs()
	if now.Index != was.Index || !bytes.Equal(now.HardwareAddr, was.HardwareAddr) {
		return fmt.Errorf("the interface %s has changed", was.Name)
	}
	return nil
}

func (l *kernelLink) add(lifetime time.Duration) error {
	if err := netlink.AddrReplace(l.device, l.netlinkAddr(lifetime)); err != nil {
		return explainPermissionError(fmt.Errorf("add the address to %s: %w", l.device.Attrs().Name, err), "CAP_NET_ADMIN")
	}
	return nil
}

func (l *kernelLink) remove() error { return removeHelperAddress(l.addr) }

// announce also sends each router a request for its MAC address, with the floating address as the sender. A router may ignore
// announcements, but it learns the sender of a request that it must respond to.
func (l *kernelLink) announce(mac net.HardwareAddr) error {
	if mac == nil {
		mac = l.device.Attrs().HardwareAddr
	}

	err := l.neighbours.announce(mac)
	for _, router := range findRouters(l.device, l.addr) {
		err = errors.Join(err, l.solicit(router, mac))
	}
	return err
}

// resetConnections sends a SYN-ACK on each connection. The client sends an ACK, to which this machine's kernel responds with a reset.
func (l *kernelLink) resetConnections(all []connection) error {
	raw, err := net.ListenIP("ip:tcp", &net.IPAddr{IP: l.addr.AsSlice()})
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }() // everything is sent or lost by then

	// Segments to a dead client fill the socket's buffer. The deadline keeps a blocked write from delaying the renewals.
	_ = raw.SetWriteBuffer(4 << 20)
	_ = raw.SetWriteDeadline(time.Now().Add(requestInterval))

	segments := []func(connection) []byte{synACK}
	if conntrackIsStrict() {
		segments = []func(connection) []byte{conntrackSYN, synACK}
	}

	for _, c := range all {
		client := c.Client.Addr()
		for _, segment := range segments {
			if _, failed := raw.WriteToIP(segment(c), &net.IPAddr{IP: client.AsSlice(), Zone: client.Zone()}); failed != nil {
				err = failed
			}
		}
	}
	return err
}

// conntrackIsStrict reports whether connection tracking treats an ACK as invalid unless it has seen the connection start.
func conntrackIsStrict() bool {
	loose, _ := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_tcp_loose") // it is missing without connection tracking
	return strings.TrimSpace(string(loose)) == "0"
}

func (l *kernelLink) close() {
	l.closed.Store(true)
	l.neighbours.close()
	l.reader.Wait()
}
