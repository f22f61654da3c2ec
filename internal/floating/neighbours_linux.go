package floating

import (
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"github.com/mdlayher/packet"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// neighbours exchanges ARP or NDP packets about one address with the other machines of a subnet.
type neighbours interface {
	probe() error
	announce(mac net.HardwareAddr) error
	// solicit asks for the target's MAC address. The request names the floating address and mac as its sender.
	solicit(target netip.Addr, mac net.HardwareAddr) error
	// nextClaim waits for a packet, and returns the MAC address that claims the address in it, or nil if there is none or on an error.
	nextClaim() net.HardwareAddr
	close()
}

func openNeighbours(device *net.Interface, addr netip.Addr) (neighbours, error) {
	if addr.Is4() {
		// With Datagram, the kernel fills in the frame's source. Another machine's MAC address there would mislead the switch.
		conn, err := packet.Listen(device, packet.Datagram, unix.ETH_P_ARP, nil)
		return &arpNeighbours{conn, addr, device.HardwareAddr}, err
	}

	conn, _, err := ndp.Listen(device, ndp.LinkLocal)
	if err != nil {
		return nil, err
	}

	var filter ipv6.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv6.ICMPTypeNeighborAdvertisement)
	_ = conn.SetICMPFilter(&filter) // the filter is only an optimization
	return &ndpNeighbours{conn, addr, device.HardwareAddr, device.Index}, nil
}

// arpNeighbours sends the probes and announcements of RFC 5227.
type arpNeighbours struct {
	conn   *packet.Conn
	addr   netip.Addr
	ownMAC net.HardwareAddr
}

func (n *arpNeighbours) probe() error                        { return n.request(n.ownMAC, netip.IPv4Unspecified(), n.addr) }
func (n *arpNeighbours) announce(mac net.HardwareAddr) error { return n.request(mac, n.addr, n.addr) }
func (n *arpNeighbours) close()                              { _ = n.conn.Close() }

func (n *arpNeighbours) solicit(target netip.Addr, mac net.HardwareAddr) error {
	return n.request(mac, n.addr, target)
}

func (n *arpNeighbours) request(mac net.HardwareAddr, sender, target netip.Addr) error {
	p, err := arp.NewPacket(arp.OperationRequest, mac, sender, make(net.HardwareAddr, len(mac)), target)
	if err != nil {
		return err
	}
	raw, err := p.MarshalBinary()
	if err != nil {
		return err
	}

	_, err = n.conn.WriteTo(raw, &packet.Addr{HardwareAddr: net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}})
	return err
}

func (n *arpNeighbours) nextClaim() net.HardwareAddr {
	raw := make([]byte, 64)
	size, _, err := n.conn.ReadFrom(raw)
	if err != nil {
		return nil
	}
	return claimInARP(raw[:size], n.addr)
}

func claimInARP(raw []byte, addr netip.Addr) net.HardwareAddr {
	var p arp.Packet
	if p.UnmarshalBinary(raw) != nil || p.SenderIP != addr || len(p.SenderHardwareAddr) != 6 {
		return nil
	}
	return p.SenderHardwareAddr
}

// ndpNeighbours sends the solicitations and advertisements of RFC 4861. It probes from the link-local address, because duplicate
// address detection (RFC 4862) could make another machine give up the address.
type ndpNeighbours struct {
	conn   *ndp.Conn
	addr   netip.Addr
	ownMAC net.HardwareAddr
	index  int // the index of the interface
}

func (n *ndpNeighbours) probe() error { return n.request(n.ownMAC, nil, n.addr) }

func (n *ndpNeighbours) solicit(target netip.Addr, mac net.HardwareAddr) error {
	return n.request(mac, &ipv6.ControlMessage{HopLimit: ndp.HopLimit, Src: n.addr.AsSlice(), IfIndex: n.index}, target)
}

// request sends a neighbor solicitation. If sender is nil, its source is the link-local address.
func (n *ndpNeighbours) request(mac net.HardwareAddr, sender *ipv6.ControlMessage, target netip.Addr) error {
	group, err := ndp.SolicitedNodeMulticast(target)
	if err != nil {
		return err
	}

	from := &ndp.LinkLayerAddress{Direction: ndp.Source, Addr: mac}
	return n.conn.WriteTo(&ndp.NeighborSolicitation{TargetAddress: target, Options: []ndp.Option{from}}, sender, group)
}

func (n *ndpNeighbours) announce(mac net.HardwareAddr) error {
	holder := &ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}
	message := &ndp.NeighborAdvertisement{Override: true, TargetAddress: n.addr, Options: []ndp.Option{holder}}
	return n.conn.WriteTo(message, nil, netip.IPv6LinkLocalAllNodes())
}

func (n *ndpNeighbours) nextClaim() net.HardwareAddr {
	raw := make([]byte, 256)
	size, _, _, err := n.conn.ReadRaw(raw)
	if err != nil {
		return nil
	}
	return claimInNDP(raw[:size], n.addr)
}

func claimInNDP(raw []byte, addr netip.Addr) net.HardwareAddr {
	message, _ := ndp.ParseMessage(raw) // nil if it is malformed
	advertisement, ok := message.(*ndp.NeighborAdvertisement)
	if !ok || advertisement.TargetAddress != addr {
		return nil
	}

	for _, option := range advertisement.Options {
		if holder, ok := option.(*ndp.LinkLayerAddress); ok && holder.Direction == ndp.Target {
			return holder.Addr
		}
	}
	return nil
}

func (n *ndpNeighbours) close() { _ = n.conn.Close() }
