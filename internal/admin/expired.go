package admin

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/internal/security/certwatch"
	"lockstep/internal/security/tlsfiles"
)

// ErrExpired is returned when the node's certificate, the client's, or the CA of either has expired.
var ErrExpired = errors.New("a certificate has expired")

// expiredAtNode explains a handshake that failed because the node's certificate or its CA has expired. It returns nil for any
// other error.
func (c *Client) expiredAtNode(err error) error {
	failure, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	if !unverified || !ok || invalid.Reason != x509.Expired || !hasExpired(invalid.Cert) { // it may not be valid yet
		return nil
	}

	// The verification stopped at the first expired certificate. A renewal cannot help if the CA has expired too, so build the
	// chain as it was at that time.
	shown := failure.UnverifiedCertificates
	options := x509.VerifyOptions{CurrentTime: invalid.Cert.NotAfter, Intermediates: tlsfiles.Pool(shown[1:])}
	if cas, err := tlsfiles.ReadCertificates(c.CAFile); err == nil {
		options.Roots = tlsfiles.Pool(cas)
	} else if c.tls != nil {
		options.Roots = c.tls.RootCAs
	}
	chain := []*x509.Certificate{shown[0], invalid.Cert}
	if chains, err := shown[0].Verify(options); err == nil {
		chain = chains[0]
	}
	if i := slices.IndexFunc(chain, func(ca *x509.Certificate) bool { return !ca.Equal(shown[0]) && hasExpired(ca) }); i >= 0 {
		return expiredError("the node's CA", chain[i], certwatch.NewCAStep)
	}
	return expiredError("the node's certificate", invalid.Cert, certwatch.RenewStep)
}

// expiredAtClient explains a refusal of the client's certificate, if that or its CA has expired. Otherwise it returns nil.
func expiredAtClient(t *tls.Config, refusal error) error {
	if t == nil || t.GetClientCertificate == nil {
		return nil
	}
	if own, err := t.GetClientCertificate(new(tls.CertificateRequestInfo)); err == nil && own.Leaf != nil && hasExpired(own.Leaf) {
		return expiredError("--admin-cert", own.Leaf, "have a new one issued")
	}
	if strings.Contains(refusal.Error(), "expired certificate") {
		return fmt.Errorf("%w: the CA of --admin-cert is no longer valid, unless a clock is wrong: %s", ErrExpired, certwatch.NewCAStep)
	}
	return nil
}

func hasExpired(cert *x509.Certificate) bool { return time.Now().After(cert.NotAfter) }

func expiredError(what string, cert *x509.Certificate, next string) error {
	return fmt.Errorf("%w: %s %.100q was valid until %s UTC: %s", ErrExpired, what, cert.Subject, cert.NotAfter.UTC().Format(time.DateTime), next)
}
