package floating

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// Guard returns a listener's TLS configuration, which must choose one for each client. At another node's address it closes the
// connection unless the certificate has the name that the client dialled. A wrong certificate is a fatal error to Java and
// librdkafka, whereas they retry after a closed connection.
func (k *Keeper) Guard(listener string, secure *tls.Config) *tls.Config {
	guarded := secure.Clone()
	guarded.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		chosen, err := secure.GetConfigForClient(hello)
		local := addrPort(hello.Conn.LocalAddr()).Addr()
		owner := k.otherOwner(local)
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

// StandsIn reports whether an address of this machine is another node's. Any goroutine.
func (k *Keeper) StandsIn(local net.Addr) bool { return k.otherOwner(addrPort(local).Addr()) != 0 }

// otherOwner returns the node whose floating address it is, 0 for this node's and for any other address.
func (k *Keeper) otherOwner(addr netip.Addr) int32 {
	for _, a := range k.addresses {
		if a.Address == addr && a.Node != k.self {
			return a.Node
		}
	}
	return 0
}

// dialledName guesses the name if the client sent none: no client names an IP address, and Java names no host without a dot.
func dialledName(sent, advertised string, local netip.Addr) string {
	switch {
	case sent != "":
		return sent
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
