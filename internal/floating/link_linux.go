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
	own    string // this machine's hardware addresses

	closed atomic.Bool
	reader sync.WaitGroup
}

// openLink removes an address that an earlier helper has left, if the link cannot be opened.
func openLink(addr netip.Addr, claims chan<- claim) (_ link, present bool, err error) {
	defer func() {
		if err != nil {
			_ = removeMarked(addr) // the next attempt tries again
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

	at := device.Attrs()
	n, err := openNeighbours(&net.Interface{Index: at.Index, MTU: at.MTU, Name: at.Name, HardwareAddr: at.HardwareAddr}, addr)
	if err != nil {
		return nil, false, withCapability(fmt.Errorf("listen on %s: %w", at.Name, err), "CAP_NET_RAW")
	}

	l := &kernelLink{neighbours: n, addr: addr, device: device, prefix: subnet, own: listHardwareAddrs(at.HardwareAddr, interfaces)}
	l.reader.Go(func() { l.passClaims(interfaces, claims) })
	return l, present, nil
}

// maxHardwareAddrs keeps the node's announcement small on a machine with many containers. Their interfaces come last.
const maxHardwareAddrs = 16

// listHardwareAddrs has more than the first, because Linux responds on every interface of a subnet.
func listHardwareAddrs(first net.HardwareAddr, interfaces []net.Interface) string {
	all := []string{first.String()}
	for _, i := range interfaces {
		if text := i.HardwareAddr.String(); len(i.HardwareAddr) == len(first) && len(all) < maxHardwareAddrs && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return strings.Join(all, " ")
}

func (l *kernelLink) hardwareAddrs() string { return l.own }

func (l *kernelLink) subnet() netip.Prefix { return l.prefix }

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

func (l *kernelLink) check() error {
	device, _, _, err := findDevice(l.addr)
	if err != nil {
		return err
	}
	if was, now := l.device.Attrs(), device.Attrs(); now.Index != was.Index || !bytes.Equal(now.HardwareAddr, was.HardwareAddr) {
		return fmt.Errorf("the interface %s has changed", was.Name)
	}
	return nil
}

func (l *kernelLink) add(lifetime time.Duration) error {
	if err := netlink.AddrReplace(l.device, l.entry(lifetime)); err != nil {
		return withCapability(fmt.Errorf("add it to %s: %w", l.device.Attrs().Name, err), "CAP_NET_ADMIN")
	}
	return nil
}

func (l *kernelLink) remove() error { return removeMarked(l.addr) }

// announce also asks each router for its hardware address, in the name of the floating address. A router may ignore announcements,
// but it learns the sender of a request that it must respond to.
func (l *kernelLink) announce(at net.HardwareAddr) error {
	if at == nil {
		at = l.device.Attrs().HardwareAddr
	}

	err := l.neighbours.announce(at)
	for _, router := range findRouters(l.device, l.addr) {
		err = errors.Join(err, l.solicit(router, at))
	}
	return err
}

// wake sends a SYN-ACK on each connection. The client responds with an ACK, and the kernel resets a connection that it does not know.
func (l *kernelLink) wake(all []connection) error {
	raw, err := net.ListenIP("ip:tcp", &net.IPAddr{IP: l.addr.AsSlice()})
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }() // everything is sent or lost by then

	// The helper must go on renewing. Segments to a dead client fill the socket's buffer.
	_ = raw.SetWriteBuffer(4 << 20)
	_ = raw.SetWriteDeadline(time.Now().Add(orderEvery))

	segments := []func(connection) []byte{synACK}
	if tracksStrictly() {
		segments = []func(connection) []byte{localSYN, synACK}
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

// tracksStrictly reports whether this machine's firewall takes an ACK as invalid unless it has seen the connection begin.
func tracksStrictly() bool {
	loose, _ := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_tcp_loose") // it is missing without connection tracking
	return strings.TrimSpace(string(loose)) == "0"
}

func (l *kernelLink) close() {
	l.closed.Store(true)
	l.neighbours.close()
	l.reader.Wait()
}
