package doctor

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"lockstep/internal/certwatch"
	"lockstep/internal/tlsfiles"
)

// CertificateCheck checks the certificate of a PEM file that expires first.
func CertificateCheck(name, file string) Check {
	return expiryCheck(name, file, tlsfiles.FirstToEnd)
}

// CACheck checks the CA of a PEM file that expires next. ownFile has the node's own certificate,
// if it has one.
func CACheck(name, file, ownFile string) Check {
	return expiryCheck(name, file, func(cas []*x509.Certificate) *x509.Certificate {
		own, _ := tlsfiles.ReadCertificates(ownFile) // CertificateCheck reports that
		return tlsfiles.NextCAToEnd(cas, own, time.Now())
	})
}

func expiryCheck(name, file string, pick func([]*x509.Certificate) *x509.Certificate) Check {
	return Check{"certificate of " + name, func(context.Context) []Finding {
		certs, err := tlsfiles.ReadCertificates(file)
		if err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: "the node does not start without it",
				Next: "put the certificate there, in PEM and readable for the user who runs lockstep"}}
		}
		cert := pick(certs)
		what := fmt.Sprintf("%s is valid until %s", file, cert.NotAfter.UTC().Format(time.DateTime))
		switch left := time.Until(cert.NotAfter); {
		case left < 0:
			return []Finding{{Severity: Error, What: what, Why: "it is refused", Next: "renew it"}}
		case left < certwatch.Notice:
			return []Finding{{Severity: Warning, What: what, Why: "it will be refused after that", Next: "renew it"}}
		}
		return ok("%s", what)
	}}
}
