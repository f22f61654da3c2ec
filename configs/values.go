package configs

import (
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"
)

// Size is a number of bytes. It is written as an integer, alone or with KiB, MiB or GiB
// (Ki, Mi and Gi as in Kubernetes), in any case.
type Size int64

// Units of Size.
const (
	KiB Size = 1 << 10
	MiB Size = 1 << 20
	GiB Size = 1 << 30
)

var sizeUnits = []struct {
	name string
	size Size
}{{"GiB", GiB}, {"MiB", MiB}, {"KiB", KiB}}

// String writes the size with the largest unit that divides it.
func (s Size) String() string {
	for _, u := range sizeUnits {
		if s != 0 && s%u.size == 0 {
			return strconv.FormatInt(int64(s/u.size), 10) + u.name
		}
	}
	return strconv.FormatInt(int64(s), 10)
}

// ParseSize reads a Size. It refuses negative numbers, fractions, and decimal units, which
// often mean binary ones.
func ParseSize(text string) (Size, error) {
	unit := Size(1)
	number := strings.ToLower(strings.TrimSpace(text))
	for _, u := range sizeUnits {
		name := strings.ToLower(u.name)
		if rest, ok := strings.CutSuffix(strings.TrimSuffix(number, "b"), name[:2]); ok {
			unit = u.size
			number = strings.TrimSpace(rest)
			break
		}
	}
	n, ok := parseWhole(number)
	if !ok || n < 0 || n > math.MaxInt64/int64(unit) {
		return 0, fmt.Errorf(`%q is not a size: write bytes as an integer, or an integer with KiB, MiB or GiB, such as 256KiB`, text)
	}
	return Size(n) * unit, nil
}

// Listener is one named address for Kafka clients. An entry of advertised_listeners belongs
// to the entry of listeners with the same name.
type Listener struct {
	Name string
	Host string // a name, an IPv4 address or an IPv6 address without brackets; empty means every interface
	Port int

	Protocol string // from listener_security_protocol_map; see SecurityProtocol
}

// Address returns host:port, ready to listen on or to dial.
func (l Listener) Address() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// String writes the listener as NAME://host:port.
func (l Listener) String() string { return l.Name + "://" + l.Address() }

// ParseListener reads NAME://host:port. As in Kafka the host may be empty, which means
// every interface.
func ParseListener(text string) (Listener, error) {
	name, address, ok := strings.Cut(strings.TrimSpace(text), "://")
	if !ok || name == "" {
		return Listener{}, fmt.Errorf("%q is not a listener: write NAME://host:port, such as PLAINTEXT://127.0.0.1:9092", text)
	}
	host, port, err := splitAddress(address)
	if err != nil {
		return Listener{}, fmt.Errorf("listener %q: %w", text, err)
	}
	return Listener{Name: name, Host: host, Port: port}, nil
}

// Peer is one configured node of the cluster: its id and the internode address that the
// others dial. The address is resolved at every dial.
type Peer struct {
	ID      int32  `yaml:"id"`
	Address string `yaml:"address"`
}

// String writes the peer as id=host:port.
func (p Peer) String() string { return strconv.Itoa(int(p.ID)) + "=" + p.Address }

// ParsePeer reads id=host:port.
func ParsePeer(text string) (Peer, error) {
	id, address, ok := strings.Cut(strings.TrimSpace(text), "=")
	if !ok {
		return Peer{}, fmt.Errorf("%q is not a peer: write id=host:port, such as 1=node-1.example:7400", text)
	}
	n, err := strconv.ParseInt(strings.TrimSpace(id), 10, 32)
	if err != nil {
		return Peer{}, fmt.Errorf("peer %q: %q is not a node id: write a whole number from 1 to 2147483647", text, id)
	}
	return Peer{ID: int32(n), Address: strings.TrimSpace(address)}, nil
}

// splitAddress splits host:port. The host may be empty, the port may not. The caller checks
// for port 0.
func splitAddress(address string) (host string, port int, err error) {
	host, digits, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not an address: write host:port, and an IPv6 host in brackets", address)
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("address %q: %q is not a port: write a number from 1 to 65535", address, digits)
	}
	if strings.ContainsAny(host, " \t\r\n/=,") {
		return "", 0, fmt.Errorf("address %q: %q is not a host name", address, host)
	}
	return host, int(n), nil
}

// IsLoopback reports whether the host is certainly this machine. Names other than localhost
// do not count, because their addresses can change.
func IsLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// isUnspecified reports whether the host means every interface, and so is no address to
// dial.
func isUnspecified(host string) bool {
	return host == "" || net.ParseIP(host).IsUnspecified()
}
