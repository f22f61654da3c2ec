package node

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"testing"

	"lockstep/configs"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/testcert"
)

// tlsBroker is a network on which every address has a TLS server with this configuration.
type tlsBroker struct{ config *tls.Config }

func (b tlsBroker) Dial(ctx context.Context, _ string) (net.Conn, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() {
		defer ln.Close()
		if nc, err := ln.Accept(); err == nil {
			_, _ = io.Copy(io.Discard, tls.Server(nc, b.config)) // the client sees the outcome
			_, _ = io.Copy(io.Discard, nc)
			_ = nc.Close()
		}
	}()
	return new(net.Dialer).DialContext(ctx, "tcp", ln.Addr().String())
}

func TestRefusalOfIssuedCertificatesIsReportedUntilItEnds(t *testing.T) {
	issuer, other := testcert.NewCA(t, "issuer"), testcert.NewCA(t, "other")
	certified, err := Certified(configs.Broker{SSL: configs.TLS{CAFile: issuer.CertFile},
		ClientCertificates: configs.ClientCertificates{Server: "127.0.0.1:19095", CACertFile: issuer.CertFile, CAKeyFile: issuer.KeyFile}})
	if err != nil {
		t.Fatal(err)
	}

	c := &issuedCertificates{certified: certified}
	for _, b := range []struct {
		signer, trusted *testcert.Cert
		version         uint16
	}{{issuer, other, tls.VersionTLS13}, {issuer, other, tls.VersionTLS12}, {other, issuer, tls.VersionTLS13}, {issuer, issuer, tls.VersionTLS13}} {
		c.try(t.Context(), tlsBroker{&tls.Config{Certificates: []tls.Certificate{b.signer.Issue(t, "broker").Certificate}, MaxVersion: b.version,
			ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: b.trusted.Pool()}})

		if problems, _ := finding.Messages(c.Findings()); (problems == nil) != (b.signer == b.trusted) {
			t.Errorf("the broker of %s trusts %s: %q", b.signer.Leaf.Subject, b.trusted.Leaf.Subject, problems)
		}
	}
}
