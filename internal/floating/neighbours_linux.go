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

// neighbours speaks to the other machines of a subnet about one address.
type neighbours interface {
	probe() error
	announce(at net.HardwareAddr) error
	// solicit asks for another machine's hardware address, and says that the floating address, at that machine, is asking.
	solicit(target netip.Addr, at net.HardwareAddr) error
	// nextClaim waits for a packet, and returns the machine that it names as the address's holder. It returns nil for any other
	// packet, and after an error.
	nextClaim() net.HardwareAddr
	close()
}

func openNeighbours(device *net.Interface, addr netip.Addr) (neighbours, error) {
	if addr.Is4() {
		// With Datagram the kernel writes the frame's source. Another machine's would mislead the switch.
		conn, err := packet.Listen(device, packet.Datagram, unix.ETH_P_ARP, nil)
		return &byARP{conn, addr, device.HardwareAddr}, err
	}

	conn, _, err := ndp.Listen(device, ndp.LinkLocal)
	if err != nil {
		return nil, err
	}

	var only ipv6.ICMPFilter
	only.SetAll(true)
	only.Accept(ipv6.ICMPTypeNeighborAdvertisement)
	_ = conn.SetICMPFilter(&only) // it only saves work
	return &byNDP{conn, addr, device.HardwareAddr, device.Index}, nil
}

// byARP sends the probes and announcements of RFC 5227.
type byARP struct {
	conn *packet.Conn
	addr netip.Addr
	own  net.HardwareAddr
}

func (n *byARP) probe() error                       { return n.request(n.own, netip.IPv4Unspecified(), n.addr) }
func (n *byARP) announce(at net.HardwareAddr) error { return n.request(at, n.addr, n.addr) }
func (n *byARP) close()                             { _ = n.conn.Close() }

func (n *byARP) solicit(target netip.Addr, at net.HardwareAddr) error {
	return n.request(at, n.addr, target)
}

func (n *byARP) request(at net.HardwareAddr, sender, target netip.Addr) error {
	p, err := arp.NewPacket(arp.OperationRequest, at, sender, make(net.HardwareAddr, len(at)), target)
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

func (n *byARP) nextClaim() net.HardwareAddr {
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

// byNDP sends the solicitations and advertisements of RFC 4861. It probes from the link-local address: the detection of duplicates
// in RFC 4862 could make another machine give up the address.
type byNDP struct {
	conn  *ndp.Conn
	addr  netip.Addr
	own   net.HardwareAddr
	index int // of the interface
}

func (n *byNDP) probe() error { return n.request(n.own, nil, n.addr) }

func (n *byNDP) solicit(target netip.Addr, at net.HardwareAddr) error {
	return n.request(at, &ipv6.ControlMessage{HopLimit: ndp.HopLimit, Src: n.addr.AsSlice(), IfIndex: n.index}, target)
}

// request sends from the link-local address if sender is nil.
func (n *byNDP) request(at net.HardwareAddr, sender *ipv6.ControlMessage, target netip.Addr) error {
	group, err := ndp.SolicitedNodeMulticast(target)
	if err != nil {
		return err
	}

	from := &ndp.LinkLayerAddress{Direction: ndp.Source, Addr: at}
	return n.conn.WriteTo(&ndp.NeighborSolicitation{TargetAddress: target, Options: []ndp.Option{from}}, sender, group)
}

func (n *byNDP) announce(at net.HardwareAddr) error {
	holder := &ndp.LinkLayerAddress{Direction: ndp.Target, Addr: at}
	message := &ndp.NeighborAdvertisement{Override: true, TargetAddress: n.addr, Options: []ndp.Option{holder}}
	return n.conn.WriteTo(message, nil, netip.IPv6LinkLocalAllNodes())
}

func (n *byNDP) nextClaim() net.HardwareAddr {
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

func (n *byNDP) close() { _ = n.conn.Close() }
