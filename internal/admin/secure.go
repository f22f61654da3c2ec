package admin

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/smallfile"
)

var (
	// ErrWantsTLS is returned when the port speaks TLS and the client plain HTTP.
	ErrWantsTLS = errors.New("this admin port speaks TLS: pass --admin-ca FILE with the CA that signed its certificate (or set LOCKSTEP_ADMIN_CA)")

	// ErrSpeaksPlain is returned when the port speaks plain HTTP and the client TLS.
	ErrSpeaksPlain = errors.New("this admin port speaks plain HTTP: leave out --admin-ca, LOCKSTEP_ADMIN_CA and https://, or set admin.tls on the node")

	// ErrUntrustedNode is returned when the client does not trust the node's certificate.
	ErrUntrustedNode = errors.New("the node's certificate is not trusted: --admin-ca (or LOCKSTEP_ADMIN_CA) must name the CA that signed it, and --admin an address that it is valid for")

	// ErrRefusedCertificate is returned when the node refuses the client's certificate.
	ErrRefusedCertificate = errors.New("the node refuses the certificate: --admin-cert must be valid, and signed by a CA in the node's admin.tls.ca_file")
)

// ClientTLS returns the TLS configuration for a client of admin ports. ca names the CAs of the nodes'
// certificates; empty means those of the system. cert and key name the client's own certificate and may be
// empty.
func ClientTLS(ca, cert, key string) (*tls.Config, error) {
	if (cert == "") != (key == "") {
		return nil, errors.New("certificate for the admin port: one of --admin-cert and --admin-key (LOCKSTEP_ADMIN_CERT, LOCKSTEP_ADMIN_KEY) without the other; pass both")
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	var err error
	if ca != "" {
		if c.RootCAs, err = tlsfiles.ReadAuthorities(ca); err != nil {
			return nil, fmt.Errorf("CA of the admin port: %w", err)
		}
	}
	if cert == "" {
		return c, nil
	}
	pair, err := smallfile.KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("certificate for the admin port: %s with key %s: %w", cert, key, err)
	}
	// By default Go sends a certificate only if the server lists its CA. Always send it, so that a rejection is reported as such.
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return c, nil
}

// TLSScheme is the prefix of registered admin addresses with TLS.
const TLSScheme = "https://"

// RegisteredURL returns the URL of an admin port from the address in the catalog.
func RegisteredURL(addr string) string {
	if strings.HasPrefix(addr, TLSScheme) {
		return addr
	}
	return "http://" + addr
}

// causeOf maps TLS errors to errors that tell the operator what to do.
func (c *Client) causeOf(err error) error {
	if expired := c.expiredAtNode(err); expired != nil {
		return expired
	}
	var unverified *tls.CertificateVerificationError
	var unknown x509.UnknownAuthorityError
	var op *net.OpError
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return ErrSpeaksPlain
	case errors.As(err, &unverified), errors.As(err, &unknown):
		return fmt.Errorf("%w (%w)", ErrUntrustedNode, err)
	case errors.As(err, &op) && op.Op == "remote error", mayBeRefused(c.tls, err): // crypto/tls exports no type for an alert
		if expired := expiredAtClient(c.tls, err); expired != nil {
			return expired
		}
		return fmt.Errorf("%w (%w)", ErrRefusedCertificate, err)
	}
	return err
}

// mayBeRefused reports whether a connection error may mean that the node rejected the client certificate. The node sends a TLS
// alert and closes the connection, and the client may see the reset before the alert.
func mayBeRefused(t *tls.Config, err error) bool {
	return t != nil && t.GetClientCertificate != nil && (errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET))
}

// hasCertificate reports whether the client showed a certificate that TLS verified and that
// has not expired.
func hasCertificate(r *http.Request) bool {
	// A certificate may expire during a connection.
	return r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && !slices.ContainsFunc(r.TLS.VerifiedChains[0], hasExpired)
}

const (
	repeatErrorEvery = 30 * time.Second // for the same host and remedy
	maxLoggedErrors  = 256              // size limit of errorLog.seen
)

// errorLog receives the errors that net/http logs about connections.
type errorLog struct {
	log hclog.Logger

	mu   sync.Mutex
	seen map[string]time.Time
}

const handshakeFailed = "http: TLS handshake error from "

// Write implements io.Writer, for a log.Logger.
func (l *errorLog) Write(b []byte) (int, error) {
	line := strings.TrimSpace(string(b))
	rest, ok := strings.CutPrefix(line, handshakeFailed)
	if !ok {
		l.log.Error("admin port", "error", line)
		return len(b), nil
	}
	remote, reason, _ := strings.Cut(rest, ": ")
	if reason == "EOF" {
		return len(b), nil // a port scan or health check
	}
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	// Deduplicate by host and advice: the reason varies, because it may contain a port or text from the client.
	if next := remedy(reason); l.first(host + " " + next) {
		l.log.Warn("refused a connection to the admin port", "remote", remote, "error", reason, "next", next)
	}
	return len(b), nil
}

func remedy(reason string) string {
	if strings.Contains(reason, "HTTPS") || strings.Contains(reason, "first record does not look like") {
		return "this port speaks TLS (admin.tls): use https, and pass --admin-ca to commands"
	}
	return "check the CA that the client trusts and, with admin.tls.ca_file, the client's certificate"
}

func (l *errorLog) first(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if at, ok := l.seen[key]; ok && now.Sub(at) < repeatErrorEvery {
		return false
	}
	if l.seen == nil || len(l.seen) >= maxLoggedErrors {
		l.seen = make(map[string]time.Time)
	}
	l.seen[key] = now
	return true
}
