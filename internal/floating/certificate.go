package floating

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// GuardTLS wraps a listener's TLS configuration, which must set GetConfigForClient. At another node's address, it closes the connection
// unless the certificate is valid for the name that the client dialled. The Java client and librdkafka treat a wrong certificate as a
// fatal error, but retry after a closed connection.
func (k *Keeper) GuardTLS(listener string, base *tls.Config) *tls.Config {
	guarded := base.Clone()
	guarded.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		chosen, err := base.GetConfigForClient(hello)
		local := addrPort(hello.Conn.LocalAddr()).Addr()
		owner := k.peerThatOwns(local)
		if err != nil || owner == 0 {
			return chosen, err
		}

		name := dialledName(hello.ServerName, k.advertisedHost(owner, listener), local)
		if chosen.Certificates[0].Leaf.VerifyHostname(name) != nil {
			hello.Conn.Close() // before package tls sends its alert
			return nil, fmt.Errorf("cannot stand in for node %d: ssl.cert_file is not valid for %q", owner, name)
		}
		return chosen, nil
	}
	return guarded
}

// StandsIn reports whether a local address is another node's floating address. It is safe for concurrent use.
func (k *Keeper) StandsIn(local net.Addr) bool { return k.peerThatOwns(addrPort(local).Addr()) != 0 }

// peerThatOwns returns the id of the other node that owns a floating address, or 0 if no other node does.
func (k *Keeper) peerThatOwns(addr netip.Addr) int32 {
	for _, a := range k.addresses {
		if a.Address == addr && a.Node != k.self {
			return a.Node
		}
	}
	return 0
}

// dialledName returns the client's SNI name, or a guess. No client sends SNI for an IP address, and Java sends none for a dotless host.
func dialledName(sni, advertised string, local netip.Addr) string {
	switch {
	case sni != "":
		return sni
	case advertised != "" && !strings.ContainsAny(advertised, ".:"):
		return advertised
	}
	return local.String()
}

func (k *Keeper) advertisedHost(node int32, listener string) string {
	v, _ := k.cluster.Changed()
	for _, n := range v.Nodes {
		if n.ID == node {
			return n.Listeners[listener].Host
		}
	}
	return ""
}
