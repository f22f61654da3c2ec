package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"lockstep/proxy/client"
)

// secure makes the TLS handshake, if the listener has one, within the time of one request.
func (c *conn) secure(l Listener) error {
	secured, ok := c.nc.(*tls.Conn)
	if !ok {
		return nil
	}
	c.nc.SetDeadline(time.Now().Add(c.srv.cfg.Limits.PartialRequestTimeout))
	err := secured.HandshakeContext(c.Context)
	c.nc.SetDeadline(time.Time{})
	if err != nil {
		return c.closeCause(handshakeViolation(err))
	}
	// With SASL the principal comes from the login, as in Kafka.
	if chains := secured.ConnectionState().VerifiedChains; len(chains) > 0 && !l.SASL && c.srv.cfg.Certified != nil {
		c.Broker.Addr, c.Broker.TLS = c.srv.cfg.Certified(chains[0][0])
		c.session.login = loginOptional
		c.session.certified = true
	}
	return nil
}

// handshakeViolation explains a failed TLS handshake, with advice for the operator.
func handshakeViolation(err error) error {
	var plain tls.RecordHeaderError
	switch {
	case errors.As(err, &plain):
		return &client.Violation{Reason: "plaintext on a TLS listener", Err: fmt.Errorf("%w; set security.protocol to SSL or SASL_SSL in the client, or use a plaintext listener", err)}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return &client.Violation{Reason: "TLS handshake was not finished in time"}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: %w", errClientGone, err)
	}
	return &client.Violation{Reason: "TLS handshake failed", Err: fmt.Errorf("%w; check the CA that the client trusts and, with ssl.client_auth, the client's certificate", err)}
}
