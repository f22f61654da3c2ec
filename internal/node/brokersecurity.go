package node

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"lockstep/configs"
	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/smallfile"
)

// BrokerSecurity returns the TLS and SASL settings of the node's own broker connections. Each is nil if unused.
func BrokerSecurity(b configs.Broker) (*tls.Config, sasl.Mechanism, error) {
	var secure *tls.Config
	var err error
	if configs.Encrypted(b.SecurityProtocol) {
		if secure, err = BrokerTLS(b.SSL, b.BootstrapServer); err != nil {
			return nil, nil, err
		}
	}
	if !configs.Authenticated(b.SecurityProtocol) {
		return secure, nil, nil
	}
	text, err := smallfile.Read(b.SASL.PasswordFile)
	if err != nil {
		return nil, nil, fmt.Errorf("broker.sasl.password_file: %w", err)
	}
	password := strings.TrimRight(strings.TrimPrefix(string(text), "\ufeff"), "\r\n")
	if password == "" {
		return nil, nil, fmt.Errorf("broker.sasl.password_file: %s is empty; write the password of %s into it", b.SASL.PasswordFile, b.SASL.Username)
	}
	switch b.SASL.Mechanism {
	case configs.MechanismPlain:
		return secure, plain.Auth{User: b.SASL.Username, Pass: password}.AsMechanism(), nil
	case configs.MechanismScramSHA256:
		return secure, scram.Auth{User: b.SASL.Username, Pass: password}.AsSha256Mechanism(), nil
	default: // validated
		return secure, scram.Auth{User: b.SASL.Username, Pass: password}.AsSha512Mechanism(), nil
	}
}

// UpstreamTLS returns the TLS configuration for proxied client connections to the broker at addr, or nil. The node's certificate
// belongs to a super user, so it is presented only if the broker takes the principal from the client's SASL login instead
// (configs.Broker.ClientsMustLogIn).
func UpstreamTLS(b configs.Broker, addr string) (*tls.Config, error) {
	if !configs.Encrypted(b.ClientProtocol()) {
		return nil, nil
	}
	if !b.ClientsMustLogIn() {
		b.SSL.CertFile = ""
		b.SSL.KeyFile = ""
	}
	return BrokerTLS(b.SSL, addr)
}

// BrokerTLS returns the TLS configuration of connections to a broker at addr.
func BrokerTLS(files configs.TLS, addr string) (*tls.Config, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("address of the broker: %w", err)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host}
	if files.CAFile != "" {
		if c.RootCAs, err = tlsfiles.ReadAuthorities(files.CAFile); err != nil {
			return nil, fmt.Errorf("broker.ssl.ca_file: %w", err)
		}
	}
	if files.CertFile != "" {
		cert, err := smallfile.KeyPair(files.CertFile, files.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("broker.ssl: %w", err)
		}
		c.Certificates = []tls.Certificate{cert}
	}
	return c, nil
}
