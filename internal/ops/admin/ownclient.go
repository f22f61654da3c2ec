package admin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"

	"lockstep/configs"
)

// OwnClient returns a client for the node's own admin port, pinned to the configured certificate.
func OwnClient(cfg configs.Admin) (*Client, error) {
	if !cfg.TLS.Enabled() {
		return NewClient(nil), nil
	}
	own, err := OwnTLS(cfg.TLS.CertFile)
	if err != nil {
		return nil, err
	}
	return NewClient(own), nil
}

// OwnTLS returns a client configuration that trusts only the certificate in certFile, whatever host name it has.
func OwnTLS(certFile string) (*tls.Config, error) {
	raw, err := os.ReadFile(certFile)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(raw)
	if block == nil {
		return nil, fmt.Errorf("%s holds no PEM block", certFile)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certFile, err)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	c.RootCAs.AddCert(cert)
	switch {
	case len(cert.DNSNames) > 0:
		c.ServerName = cert.DNSNames[0]
	case len(cert.IPAddresses) > 0:
		c.ServerName = cert.IPAddresses[0].String()
	}
	return c, nil
}
