package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	tryIssuedEvery   = 30 * time.Second
	tryIssuedSoon    = time.Second
	tryIssuedTimeout = 10 * time.Second
)

// issuedCertificates finds out whether the broker accepts the certificates that the node issues in the names of its clients. The
// node's own connections use another listener, so the broker's health check does not show that.
type issuedCertificates struct {
	certified func(*x509.Certificate) (string, *tls.Config) // nil without broker.client_certificates
	findings  watch.Value[[]finding.Finding]
}

// Findings are for status.
func (c *issuedCertificates) Findings() []finding.Finding { return c.findings.Get() }

// Run tries a certificate whenever the broker comes up, and regularly, until ctx ends.
func (c *issuedCertificates) Run(ctx context.Context, health *broker.Health, network broker.Network) {
	for c.certified != nil && health.WaitUp(ctx) == nil {
		changed := health.Changed()
		again := c.try(ctx, network)
		select {
		case <-changed:
			c.findings.Set(nil) // it was about the broker's last run
		case <-time.After(again):
		case <-ctx.Done():
			return
		}
	}
}

// try returns the delay until the next attempt.
func (c *issuedCertificates) try(ctx context.Context, network broker.Network) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, tryIssuedTimeout)
	defer cancel()

	subject, _ := asn1.Marshal(pkix.Name{CommonName: "lockstep-check"}.ToRDNSequence()) // it is a constant
	addr, secure := c.certified(&x509.Certificate{RawSubject: subject})
	nc, err := network.Dial(ctx, addr)
	if err != nil { // a starting broker opens its listeners one by one
		return tryIssuedSoon
	}

	var found []finding.Finding
	if err := tlsfiles.Refusal(ctx, nc, secure); err != nil {
		found = append(found, finding.New(finding.IssuedCertificateRefused,
			"no client with a certificate is served, because the broker's listener at %s and the node refuse each other's certificates: %v", addr, err))
	}
	c.findings.Set(found)
	return tryIssuedEvery
}
