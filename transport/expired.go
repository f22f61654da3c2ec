package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// An open connection keeps working after its certificate has expired, so a cluster with expired certificates keeps serving. An
// election, however, must open new streams. A peer's expired certificate is therefore accepted while that peer still has a
// connection that was opened when the same certificate was valid. This rule admits no new peer. The exception ends when the last
// such connection closes, because connections that were accepted under the exception do not extend it.

// validity is a peer's certificate that was verified while it was valid. The zero value means that there is no such certificate.
type validity struct {
	leaf  *x509.Certificate
	until time.Time // when the first certificate of its chain expires
}

func validityOf(chain []*x509.Certificate) validity {
	v := validity{chain[0], chain[0].NotAfter}
	for _, cert := range chain[1:] {
		if cert.NotAfter.Before(v.until) {
			v.until = cert.NotAfter
		}
	}
	return v
}

// welcome notes that the handshake of a connection has succeeded.
func (r *registry) markEstablished(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.established = true
}

// findExpired returns the certificate of a matching connection that was valid at the handshake and has expired since, or the zero
// value. match runs under the lock.
func (r *registry) findExpired(match func(*conn) bool) validity {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	for c := range r.conns {
		if c.established && c.valid.leaf != nil && now.After(c.valid.until) && match(c) {
			return c.valid
		}
	}
	return validity{}
}

// verifier returns a function that checks the certificate chain of a connection's peer. If the certificate has expired but an open
// connection still uses it, the chain is verified as of its last valid moment, so its CA must still be trusted. The caller must also
// call checkExpired once the peer's node id is known.
func (c *conn) verifier(roots *x509.CertPool, usage x509.ExtKeyUsage) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errors.New("peer sent no certificate")
		}

		leaf := s.PeerCertificates[0]
		opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
		for _, cert := range s.PeerCertificates[1:] {
			opts.Intermediates.AddCert(cert)
		}
		chains, err := leaf.Verify(opts)
		if err == nil {
			c.valid = validityOf(chains[0])
			return nil
		}

		if old := c.reg.findExpired(func(o *conn) bool { return o.valid.leaf.Equal(leaf) }); old.leaf != nil {
			opts.CurrentTime = old.until
			if _, err := leaf.Verify(opts); err == nil {
				return nil
			}
		}
		return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
	}
}

// checkExpired refuses an expired certificate unless an open connection of the same node uses it. The node id must match, because
// one certificate may name several nodes.
func (c *conn) checkExpired(secured *tls.Conn, node int32) error {
	if c.valid.leaf != nil {
		return nil
	}

	leaf := secured.ConnectionState().PeerCertificates[0]
	if c.reg.findExpired(func(o *conn) bool { return o.node == node && o.valid.leaf.Equal(leaf) }).leaf == nil {
		return fmt.Errorf("the certificate of node %d has expired; renew it", node)
	}
	return nil
}
