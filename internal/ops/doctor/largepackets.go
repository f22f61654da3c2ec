package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
)

// stalledHandshake warns if a peer accepts a connection and its side of the TLS handshake never arrives. The first messages of
// both sides fill a packet, unlike those of TCP.
func stalledHandshake(ctx context.Context, c net.Conn, p Peer) []Finding {
	// Only the arrival counts. Closing the connection before the end keeps a warning out of the peer's log.
	err := tls.Client(c, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { return c.Close() }}).HandshakeContext(ctx)
	if !errors.Is(err, context.DeadlineExceeded) {
		return nil
	}

	return []Finding{{Severity: Warning, What: fmt.Sprintf("%s accepts a connection, but the TLS handshake times out", p.Address),
		Why:  "large packets may be lost on the way, or that node hangs; nothing is replicated to it",
		Next: "check the MTU of both machines and of tunnels between them (ping -M do -s 1472 HOST), and that firewalls pass ICMP"}}
}
