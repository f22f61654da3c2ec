package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// Open connections outlast their certificates, so a cluster with expired ones serves. But an election opens new streams. So a
// peer's expired certificate is accepted while that peer has an open connection on which the same certificate was valid. That
// lets in nobody new. It ends with the last such connection, because those that were accepted this way vouch for no others.

// validity is a peer's certificate, verified while it was valid. The zero value stands for none.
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
func (r *registry) welcome(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.welcomed = true
}

// outlived returns the expired certificate of a connection that matches, or none. match runs under the lock.
func (r *registry) outlived(match func(*conn) bool) validity {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	for c := range r.conns {
		if c.welcomed && c.valid.leaf != nil && now.After(c.valid.until) && match(c) {
			return c.valid
		}
	}
	return validity{}
}

// verifier checks the chain of a connection's peer. A chain that an open connection has outlived is checked for its last moment,
// so that its CA must still be trusted. checkOutlived must follow.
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

		if old := c.reg.outlived(func(o *conn) bool { return o.valid.leaf.Equal(leaf) }); old.leaf != nil {
			opts.CurrentTime = old.until
			if _, err := leaf.Verify(opts); err == nil {
				return nil
			}
		}
		return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
	}
}

// checkOutlived refuses an expired certificate unless this very node uses it. One certificate may name several nodes.
func (c *conn) checkOutlived(secured *tls.Conn, node int32) error {
	if c.valid.leaf != nil {
		return nil
	}

	leaf := secured.ConnectionState().PeerCertificates[0]
	if c.reg.outlived(func(o *conn) bool { return o.node == node && o.valid.leaf.Equal(leaf) }).leaf == nil {
		return fmt.Errorf("the certificate of node %d has expired; renew it", node)
	}
	return nil
}
