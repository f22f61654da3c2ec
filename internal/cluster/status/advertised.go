package status

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// addWrongAddresses reports nodes that advertise an address which belongs to something else. It only compares addresses and dials
// none, because an address may lead somewhere else for a client than for a node. last has each node's newest announcement, however
// old.
func (s *Cluster) addWrongAddresses(announced, last map[int32]*announce.Announcement) {
	var live, down []advertiser
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if a := announced[n.ID]; a != nil {
			live = append(live, advertiser{n, a.Ports})
		} else if a := last[n.ID]; a != nil && n.Membership == "" {
			down = append(down, advertiser{n, a.Ports})
		}
	}

	for _, n := range live {
		for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
			if why := n.whyWrong(name, live, down); why != "" {
				s.add(finding.New(finding.WrongAddress, "node %d advertises %s://%s, %s", n.ID, name, n.Kafka[name], why).At(n.ID))
			}
		}
	}
}

const aListenerOf = "a listener of"

// advertiser is a node, with the ports that it announces.
type advertiser struct {
	*Node
	ports announce.Ports
}

// whyWrong describes what else uses the advertised address of a listener. It returns "" if no conflict is known.
func (n advertiser) whyWrong(listener string, live, down []advertiser) string {
	addr := parseAddress(n.Kafka[listener])
	for _, other := range live {
		if what := n.portAtAddress(listener, other); what != "" {
			return "which is " + what + " node " + itoa(other.ID)
		}
	}

	// For a node that is down, only its listeners count, because its replacement may have taken over its address.
	for _, other := range down {
		if n.portAtAddress(listener, other) == aListenerOf {
			return "which is " + aListenerOf + " node " + itoa(other.ID)
		}
	}

	// A shared address is reported once: for the node that is known to be wrong, or else for the node with the highest id.
	for _, other := range live {
		if other.ID == n.ID {
			break
		}
		for name, theirs := range other.Kafka {
			if parseAddress(theirs) == addr && other.portAtAddress(name, n) == "" {
				return "and so does node " + itoa(other.ID)
			}
		}
	}
	return ""
}

// portAtAddress returns which port of the other node is at the advertised address of n's listener. other may be n itself. The result
// is "" if the address leads to one of n's own listeners, or to nothing known.
func (n advertiser) portAtAddress(listener string, other advertiser) string {
	addr := parseAddress(n.Kafka[listener])
	bound := parseAddress(n.ports.Listeners[listener])
	own := parseAddress(n.Raft)
	theirs := parseAddress(other.Raft)
	is := func(text string) bool { return parseAddress(text) == addr }

	// A loopback address may be a published port or a tunnel. It must be the node's own only if the listener binds to loopback.
	sameLoopback := bound.isLoopback() && (other.ID == n.ID || own.isLoopback() && theirs.isLoopback())
	if addr == bound || addr.isLoopback() && !sameLoopback {
		return ""
	}

	switch {
	case slices.ContainsFunc(other.ports.Broker, is):
		return "the broker of"
	case is(other.Raft):
		return "the internode port of"
	case is(strings.TrimPrefix(other.Admin, "https://")):
		return "the admin port of"
	case other.ID == n.ID:
		return ""
	}

	for _, text := range other.ports.Listeners {
		at := parseAddress(text)
		if at.host == "" && theirs.host != own.host { // containers of one machine may publish each other's port numbers
			at.host = theirs.host
		}
		if at == addr {
			return aListenerOf
		}
	}
	return ""
}

// address is a host and a port in normalized form. The host is empty for all interfaces.
type address struct{ host, port string }

func parseAddress(text string) address {
	host, port, _ := net.SplitHostPort(text) // both are empty if a node has not reported it
	host = strings.TrimSuffix(strings.ToLower(host), ".")

	switch ip, err := netip.ParseAddr(host); {
	case host == "localhost":
		host = "127.0.0.1"
	case err != nil:
	case ip.IsUnspecified():
		host = ""
	default:
		host = ip.Unmap().String()
	}
	return address{host, port}
}

func (a address) isLoopback() bool {
	ip, err := netip.ParseAddr(a.host)
	return err == nil && ip.IsLoopback()
}
