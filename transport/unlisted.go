package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
)

// errUnlisted is part of the error that refuses a node for which this node has no address.
var errUnlisted = errors.New("is not in raft.peers")

func (t *Transport) checkListed(node int32) error {
	if _, err := t.peerAddr(node); err != nil {
		return fmt.Errorf("node %d %w of node %d; if it is a member that joined while node %[3]d was away, and this lasts, add it to that raft.peers and restart node %[3]d",
			node, errUnlisted, t.cfg.Self.NodeID)
	}
	return nil
}

// admitsUnlisted reports whether a caller that is not in Peers may open a connection for MethodJoin. With TLS, the caller's
// certificate must name its node id, because this node knows no host to compare the certificate with.
func (t *Transport) admitsUnlisted(o opening, secured *tls.Conn) bool {
	if t.cfg.Unlisted == nil || o.kind != kindCalls {
		return false
	}
	if secured != nil && t.checkCertificate(secured, o.hello.NodeID) != nil {
		return false
	}
	return t.cfg.Unlisted(o.hello)
}
