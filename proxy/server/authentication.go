package server

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
	"lockstep/proxy/upstream"
)

// secure makes the TLS handshake, if the listener has one, within the time of one request.
func (c *conn) secure() error {
	secured, ok := c.nc.(*tls.Conn)
	if !ok {
		return nil
	}
	c.nc.SetDeadline(time.Now().Add(c.srv.cfg.Limits.PartialRequestTimeout))
	err := secured.HandshakeContext(c.Context)
	c.nc.SetDeadline(time.Time{})
	if err != nil {
		return c.endOf(handshakeViolation(err))
	}
	return nil
}

// handshakeViolation names why there is no TLS with a client, and what to do.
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
	return &client.Violation{Reason: "TLS handshake failed", Err: fmt.Errorf("%w; check the authority that the client trusts and, with ssl.client_auth, the client's certificate", err)}
}

// session is the state of a client's authentication, which the broker judges. The
// connection's reader owns it.
type session struct {
	required  bool      // the client must authenticate before anything else
	mechanism string    // of SASL, as the client named it last; "" if it did not
	end       time.Time // when the client must have authenticated again; zero: never
	accepted  bool      // the broker answers this client
}

// maxSession is the longest session that differs from one without an end.
const maxSession = 10 * 365 * 24 * time.Hour

// begin lets the client in. An earlier end stays until the broker names another:
// mechanisms of several steps name it only in the last.
func (s *session) begin(resp *kmsg.SASLAuthenticateResponse) {
	s.required = false
	if lifetime := min(resp.SessionLifetimeMillis, maxSession.Milliseconds()); lifetime > 0 {
		s.end = time.Now().Add(time.Duration(lifetime) * time.Millisecond)
	}
}

// allows reports whether a request may come now (SaslServerAuthenticator). After the end of
// the session only a new authentication may (KIP-368, SocketServer): the broker would
// close its connection, but does not see the requests that the node answers itself.
func (s *session) allows(api kafkawire.API) error {
	sasl := api.Key == int16(kmsg.SASLHandshake) || api.Key == int16(kmsg.SASLAuthenticate)
	if s.required && !sasl && api.Key != int16(kmsg.ApiVersions) {
		return &client.Violation{Reason: "request before authentication", Err: fmt.Errorf("%s on a SASL listener; set security.protocol to SASL_PLAINTEXT or SASL_SSL and a mechanism in the client", api.Name)}
	}
	if !s.end.IsZero() && time.Now().After(s.end) && !sasl {
		return &client.Violation{Reason: "request after the end of the session", Err: fmt.Errorf("%s; the broker's connections.max.reauth.ms ended it: use a client that authenticates again (KIP-368)", api.Name)}
	}
	return nil
}

// SaslHandshake 0 to 1 and SaslAuthenticate 0 to 1.
//
// The broker authenticates the client on the client's own connection. That connection is
// never replaced afterwards, because another one would not know who the client is.
func saslHandshake(r *request, req *kmsg.SASLHandshakeRequest) (kmsg.Response, error) {
	r.c.session.mechanism = req.Mechanism
	if r.Version == 0 {
		return nil, r.bareHandshake(req)
	}
	resp, err := passThrough(&r.Request, req)
	r.Broker.MarkAuthenticated()
	return resp, err
}

// saslAuthenticate asks the broker in version 1 even if the client asks in version 0: its
// session ends, though it is not told when.
func saslAuthenticate(r *request, req *kmsg.SASLAuthenticateRequest) (kmsg.Response, error) {
	if r.Version == 0 {
		req.SetVersion(r.BrokerVersion(r.Key, 1))
	}
	resp, err := client.Ask[*kmsg.SASLAuthenticateResponse](&r.Request, req)
	if err != nil {
		return nil, r.Unanswered(err)
	}
	if exchangeOver(resp, r.c.session.mechanism) {
		r.c.session.begin(resp)
	}
	return resp, nil
}

// exchangeOver reports whether an answer to SaslAuthenticate ends the exchange well. SCRAM
// has two answers, and only the last has the server's signature (RFC 5802, section 5.1).
// PLAIN and OAUTHBEARER have one. Of other mechanisms the first success counts.
func exchangeOver(resp *kmsg.SASLAuthenticateResponse, mechanism string) bool {
	return resp.ErrorCode == 0 && (!strings.HasPrefix(mechanism, "SCRAM-") || bytes.HasPrefix(resp.SASLAuthBytes, []byte("v=")))
}

// checkAccepted asks the broker, before the first request is answered, whether it answers
// this client at all: its listener may require authentication. If not, or if the broker is
// down, the connection is closed.
func (r *request) checkAccepted() error {
	s, srv := &r.c.session, r.c.srv
	sasl := r.Key == int16(kmsg.SASLHandshake) || r.Key == int16(kmsg.SASLAuthenticate)
	// ApiVersions is answered to every client, but not in the middle of an exchange.
	free := sasl || r.Key == int16(kmsg.ApiVersions) && s.mechanism == ""
	if s.accepted || !srv.cfg.BrokerAuthenticates || free {
		return nil
	}
	if err := r.BrokerAccepts(); err != nil {
		switch {
		case r.Context.Err() != nil:
			return err
		case s.mechanism == "" && errors.Is(err, upstream.ErrUnreachable) && srv.openListener.Load():
			return nil // it is down, and required no authentication while it was up
		}
		return &client.Violation{Reason: "the broker does not answer this client", Err: fmt.Errorf("%s: %w; "+
			"a client that has not authenticated must set security.protocol to SASL_PLAINTEXT or SASL_SSL and a mechanism, unless the broker at %s is down", r.API, err, srv.cfg.Upstream)}
	}
	s.accepted = true
	if s.mechanism == "" {
		srv.openListener.Store(true)
	}
	return nil
}
