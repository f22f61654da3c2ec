package admin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"

	"lockstep/configs"
	"lockstep/internal/sys/smallfile"
)

// OwnClient returns a client for the node's own admin port, pinned to the configured certificate. It logs in with the node's
// token, or else with the credentials in the environment, which may be meant for another cluster.
func OwnClient(cfg configs.Admin) (*Client, error) {
	secure, err := ownClientTLS(cfg.TLS)
	if err != nil {
		return nil, err
	}

	c := NewClient(secure)
	if c.Token, err = ReadToken(cfg.TokenFile); err != nil {
		c.FindToken(cfg.TokenFile)
	}
	return c, nil
}

// ownClientTLS returns nil for plain HTTP.
func ownClientTLS(cfg configs.TLS) (*tls.Config, error) {
	if !cfg.Enabled() {
		return nil, nil
	}
	own, err := OwnTLS(cfg.CertFile)
	if err != nil || cfg.CAFile == "" {
		return own, err
	}

	login, err := ClientTLS("", os.Getenv(CertVariable), os.Getenv(KeyVariable))
	if err != nil {
		return nil, err
	}
	own.GetClientCertificate = login.GetClientCertificate
	return own, nil
}

// OwnTLS returns a client configuration that trusts only the certificate in certFile, whatever host name it has.
func OwnTLS(certFile string) (*tls.Config, error) {
	raw, err := smallfile.Read(certFile)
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
