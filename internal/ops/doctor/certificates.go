package doctor

import (
	"context"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/internal/security/certwatch"
	"lockstep/internal/security/tlsfiles"
)

// certificateCheck checks the expiry of a PEM file, using the certificate in it that expires first.
func certificateCheck(name, file string) Check {
	next := certwatch.RenewStep
	if strings.HasPrefix(name, "broker.") {
		next = `renew it, as "Certificates expire" in docs/operating/certificates.md says`
	}
	return expiryCheck(name, file, next, tlsfiles.FirstToExpire)
}

// caCheck checks the expiry of the next CA to expire in a PEM file. ownFile is the node's own certificate, or empty.
func caCheck(name, file, ownFile string) Check {
	return expiryCheck(name, file, certwatch.NewCAStep, func(cas []*x509.Certificate) *x509.Certificate {
		own, _ := tlsfiles.ReadCertificates(ownFile) // certificateCheck reports the error
		return tlsfiles.NextCAToExpire(cas, own, time.Now())
	})
}

func expiryCheck(name, file, next string, pick func([]*x509.Certificate) *x509.Certificate) Check {
	return Check{"certificate of " + name, func(context.Context) []Finding {
		certs, err := tlsfiles.ReadCertificates(file)
		if err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: "the node does not start without the certificate",
				Next: "put a PEM certificate at that path, readable by the user who runs lockstep"}}
		}
		cert := pick(certs)
		end := cert.NotAfter.UTC().Format(time.DateTime)
		what := fmt.Sprintf("%s is valid until %s", file, end)
		switch left := time.Until(cert.NotAfter); {
		case left < 0:
			return []Finding{{Severity: Error, What: fmt.Sprintf("%s expired on %s UTC", file, end), Why: "TLS peers refuse it", Next: next}}
		case left < certwatch.Notice:
			return []Finding{{Severity: Warning, What: what, Why: "the certificate will be refused once it has expired", Next: next}}
		}
		return ok("%s", what)
	}}
}

func certificateChecks(cfg configs.Config) (checks []Check) {
	for _, s := range []struct {
		section string
		configs.TLS
	}{{"raft.tls", cfg.Raft.TLS}, {"ssl", cfg.SSL.TLS}, {"admin.tls", cfg.Admin.TLS}, {"broker.ssl", cfg.Broker.SSL},
		{"broker.client_certificates", configs.TLS{CertFile: cfg.Broker.ClientCertificates.CACertFile}}} {
		if s.CertFile != "" {
			checks = append(checks, certificateCheck(s.section, s.CertFile))
		}
		if s.CAFile != "" {
			checks = append(checks, caCheck(s.section+".ca_file", s.CAFile, s.CertFile))
		}
	}
	if ca := cfg.Admin.TLS.CAFile; ca != "" {
		checks = append(checks, sharedCACheck(ca, map[string]string{"ssl.ca_file": cfg.SSL.CAFile, "raft.tls.ca_file": cfg.Raft.TLS.CAFile, "broker.ssl.ca_file": cfg.Broker.SSL.CAFile}))
	}
	return checks
}

// sharedCACheck warns if the CA in file, which signs operators' certificates, is also used for other certificates. others
// maps configuration keys to the other CA files.
func sharedCACheck(file string, others map[string]string) Check {
	return Check{"authority of admin.tls", func(context.Context) []Finding {
		own, err := tlsfiles.ReadCertificates(file)
		if err != nil {
			return nil // caCheck reports the error
		}
		for _, key := range slices.Sorted(maps.Keys(others)) {
			cas, _ := tlsfiles.ReadCertificates(others[key]) // caCheck reports the error
			if slices.ContainsFunc(cas, func(c *x509.Certificate) bool { return slices.ContainsFunc(own, c.Equal) }) {
				return []Finding{{Severity: Warning, What: "admin.tls.ca_file and " + key + " share a CA",
					Why: "anyone with a certificate from this CA can change the cluster", Next: "use a separate CA for operators"}}
			}
		}
		return ok("no other ca_file has the operators' CA")
	}}
}
