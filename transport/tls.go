package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// nodeNamePrefix with a decimal node id is the DNS name in that node's certificate.
const nodeNamePrefix = "lockstep-node-"

// serverTLS configures an accepted connection. files require a client certificate.
func (c *conn) serverTLS(files func() *tls.Config) *tls.Config {
	cfg := files().Clone()
	cfg.MinVersion = tls.VersionTLS13
	cfg.VerifyConnection = c.verifier(cfg.ClientCAs, x509.ExtKeyUsageClientAuth)

	// As long as it can, package tls verifies too: its alerts tell the peer what is wrong.
	if c.reg.findExpired(func(*conn) bool { return true }).leaf != nil {
		cfg.ClientAuth = tls.RequireAnyClientCert
	}
	return cfg
}

// clientTLS configures a dialled connection. It verifies the peer's chain itself, because the
// certificate names a node, not a host. Both sides check that name with checkCertificate.
func (c *conn) clientTLS(files func() *tls.Config) *tls.Config {
	current := files()
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       current.Certificates,
		InsecureSkipVerify: true, // VerifyConnection does all but the host name
		VerifyConnection:   c.verifier(current.ClientCAs, x509.ExtKeyUsageServerAuth),
	}
}

// checkCertificate checks that the peer's verified certificate belongs to a node id.
func (t *Transport) checkCertificate(secured *tls.Conn, node int32) error {
	certs := secured.ConnectionState().PeerCertificates
	if len(certs) == 0 {
		return errors.New("peer sent no certificate")
	}
	t.mu.Lock()
	host := hostOf(t.peers[node])
	shared := false
	for other, addr := range t.peers {
		shared = shared || other != node && strings.EqualFold(hostOf(addr), host)
	}
	t.mu.Unlock()
	if shared {
		host = "" // several nodes have this host
	}
	return checkNodeName(certs[0], node, host)
}

// checkNodeName returns an error unless a certificate belongs to a node. Its common name or a
// DNS name must be lockstep-node-<id>. If it has no such name for any node, a DNS name or IP
// address may be the node's host instead. Wildcards do not count, because they would match all
// nodes.
func checkNodeName(cert *x509.Certificate, node int32, host string) error {
	want := nodeNamePrefix + strconv.Itoa(int(node))
	bound := false
	for _, name := range append([]string{cert.Subject.CommonName}, cert.DNSNames...) {
		if strings.EqualFold(name, want) {
			return nil
		}
		bound = bound || strings.HasPrefix(strings.ToLower(name), nodeNamePrefix)
	}
	isHost := func(name string) bool { return strings.EqualFold(name, host) }
	ip := net.ParseIP(host)
	namesHost := slices.ContainsFunc(cert.DNSNames, isHost) || ip != nil && slices.ContainsFunc(cert.IPAddresses, ip.Equal)
	if !bound && host != "" && namesHost {
		return nil
	}
	return fmt.Errorf("the certificate is not that of node %d: it names %q and %q; issue one with the DNS name %s",
		node, cert.Subject.CommonName, cert.DNSNames, want)
}

// hostOf returns the host of host:port, or "".
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // empty after an error
	return host
}
