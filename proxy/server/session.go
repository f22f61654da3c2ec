package server

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
	"lockstep/proxy/upstream"
)

// session is the state of a client's authentication, which the broker verifies. The connection's reader owns it.
type session struct {
	login     login
	certified bool      // the broker is shown a certificate in the client's name
	mechanism string    // of SASL, as the broker accepted it last; "" if it has not
	end       time.Time // when the client must have authenticated again; zero: never
	admitted  int       // Broker.Link() on which the broker accepted this client; 0: none
}

// login is how far a client is with SASL.
type login int8

const (
	loginDue      login = iota // it must begin an exchange
	loginOptional              // it has begun none, and its listener requires none
	loginUnderWay              // an exchange has begun, the first or a later one
	loginDone                  // as far as the node can tell
)

// pending reports whether the client must authenticate before anything else.
func (s *session) pending() bool { return s.login == loginDue || s.login == loginUnderWay }

// anonymous reports whether the client has neither a login nor a certificate.
func (s *session) anonymous() bool { return s.mechanism == "" && !s.certified }

// maxSession is the longest session lifetime. A longer one counts as unlimited.
const maxSession = 10 * 365 * 24 * time.Hour

// handshake records the broker's response to SaslHandshake. ILLEGAL_SASL_STATE (the broker has no SASL, or no re-authentication)
// leaves the session unchanged. After any other error the client is unauthenticated.
func (c *conn) handshake(mechanism string, code int16) {
	c.Broker.MarkAuthenticated()
	if code == kerr.IllegalSaslState.Code {
		return
	}
	s := &c.session
	s.login = loginUnderWay
	s.mechanism = mechanism
	s.admitted = 0
	if code != 0 {
		s.login = loginDue
	}
	c.Permissions.Forget()
}

// step notes the broker's response to SaslAuthenticate. The session's old expiry stays until the broker sends a new one,
// which comes only with a mechanism's last step.
func (s *session) step(resp *kmsg.SASLAuthenticateResponse) {
	switch {
	case s.login != loginUnderWay: // the broker has refused it, and goes on as before
	case resp.ErrorCode != 0:
		s.login = loginDue
	case exchangeOver(resp.SASLAuthBytes, s.mechanism):
		s.login = loginDone
	}
	if lifetime := min(resp.SessionLifetimeMillis, maxSession.Milliseconds()); resp.ErrorCode == 0 && lifetime > 0 {
		s.end = time.Now().Add(time.Duration(lifetime) * time.Millisecond)
	}
}

// exchangeOver reports whether a successful SASL response may be the final one. In SCRAM only the final one has the server's
// signature (RFC 5802, section 5.1). In GSSAPI and OAUTHBEARER it is empty, while a rejected token gets a challenge (RFC 7628,
// section 3.2.2). For other mechanisms it returns true, and checkAdmitted verifies with the broker.
func exchangeOver(challenge []byte, mechanism string) bool {
	switch {
	case strings.HasPrefix(mechanism, "SCRAM-"):
		return bytes.HasPrefix(challenge, []byte("v="))
	case mechanism == "GSSAPI", mechanism == "OAUTHBEARER":
		return len(challenge) == 0
	}
	return true
}

func isSASL(key int16) bool {
	return key == int16(kmsg.SASLHandshake) || key == int16(kmsg.SASLAuthenticate)
}

// allows returns an error if the SASL state forbids a request (SaslServerAuthenticator). After the session expires, only
// re-authentication is allowed (KIP-368). The node must enforce that, because the broker does not see all requests.
func (s *session) allows(api kafkawire.API) error {
	switch {
	case isSASL(api.Key):
	case s.pending() && s.mechanism != "":
		return &client.Violation{Reason: "request during authentication", Err: fmt.Errorf("%s while the login with %.20q is not finished, or was refused", api.Name, s.mechanism)}
	case s.pending() && api.Key != int16(kmsg.ApiVersions):
		return &client.Violation{Reason: "request before authentication", Err: fmt.Errorf("%s on a SASL listener; set security.protocol to SASL_PLAINTEXT or SASL_SSL and a mechanism in the client", api.Name)}
	case !s.end.IsZero() && time.Now().After(s.end):
		return &client.Violation{Reason: "request after the end of the session", Err: fmt.Errorf("%s; the broker's connections.max.reauth.ms ended it: use a client that authenticates again (KIP-368)", api.Name)}
	}
	return nil
}

// SaslHandshake 0 to 1 and SaslAuthenticate 0 to 1.
//
// The broker authenticates the client on the client's own connection. That connection is
// never replaced afterwards, because another one would not know who the client is.
func saslHandshake(r *request, req *kmsg.SASLHandshakeRequest) (kmsg.Response, error) {
	if err := r.mayLogIn(req.Mechanism); err != nil {
		return nil, err
	}
	if r.Version == 0 {
		return nil, r.bareHandshake(req)
	}
	resp, err := r.Ask[*kmsg.SASLHandshakeResponse](req)
	if err != nil {
		return nil, r.BrokerFailed(err)
	}
	r.c.handshake(req.Mechanism, resp.ErrorCode)
	return resp, nil
}

var errUsersUnknown = fmt.Errorf("%w: the node does not know that its broker has the cluster's SCRAM users", upstream.ErrLost)

// mayLogIn returns an error, which closes the connection, while the broker may lack users or still have deleted ones, and for
// Kerberos at another node's address.
// Clients treat a failed login as final, but try another node after a closed connection.
func (r *request) mayLogIn(mechanism string) error {
	if mechanism == "GSSAPI" && r.c.standsIn() {
		return errTicketOfAnother
	}
	if err := r.May().Ready(r.Context); err != nil {
		return r.BrokerFailed(err)
	}
	if ask := r.c.srv.cfg.Admission.OutdatedUsers; ask != nil && strings.HasPrefix(mechanism, "SCRAM-") {
		if _, known := ask(r.Context); !known {
			return r.BrokerFailed(errUsersUnknown)
		}
	}
	return nil
}

// saslAuthenticate always uses version 1 with the broker, to learn the session's lifetime. A version 0 client's session
// expires too, though it is not told when.
func saslAuthenticate(r *request, req *kmsg.SASLAuthenticateRequest) (kmsg.Response, error) {
	if err := r.mayLogIn(r.c.session.mechanism); err != nil {
		return nil, err
	}
	if err := r.checkSCRAMUser(req.SASLAuthBytes); err != nil {
		return nil, err
	}
	if r.Version == 0 {
		req.SetVersion(r.BrokerVersion(r.Key, 1))
	}
	resp, err := r.Ask[*kmsg.SASLAuthenticateResponse](req)
	if err != nil {
		return nil, r.BrokerFailed(err)
	}
	r.c.session.step(resp)
	return resp, nil
}

// checkAdmitted probes whether the broker serves this client at all: its listener may require a login or a certificate.
// It does so before the first request, after each login, and after reconnecting to the broker. If the broker does not
// respond, the client's connection is closed.
func (r *request) checkAdmitted() error {
	s := &r.c.session
	srv := r.c.srv
	anonymous := s.anonymous()
	switch {
	case isSASL(r.Key), r.Key == int16(kmsg.ApiVersions) && s.mechanism == "", anonymous && !srv.cfg.BrokerAuthenticates:
		return nil
	case s.admitted != 0 && s.admitted == r.Broker.Link():
		return nil
	}
	err := r.May().Admitted(r.Context)
	switch {
	case err == nil:
		s.admitted = r.Broker.Link()
	case r.Context.Err() != nil:
		return err
	case anonymous && errors.Is(err, upstream.ErrUnreachable) && srv.openListener.Load():
		return nil // it is down, and required no authentication while it was up
	}
	if anonymous {
		srv.openListener.Store(err == nil)
	}
	if err != nil {
		next := "a client that has not authenticated must set security.protocol to SASL_PLAINTEXT or SASL_SSL and a mechanism, " +
			"or present a certificate if the broker requires one (broker.client_certificates)"
		if s.certified {
			next = "that listener of the broker must trust broker.client_certificates.ca_cert_file"
		}
		return &client.Violation{Reason: "the broker does not respond to this client", Err: fmt.Errorf("%s: %w; %s, unless the broker at %s is down", r.API, err, next, r.Broker.Addr)}
	}
	return nil
}
