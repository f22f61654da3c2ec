package kafkaconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"lockstep/configs"
	"lockstep/internal/security/tlsfiles"
)

// ClientProtocol returns security.protocol of a client.
func (p Properties) ClientProtocol() string {
	return cmp.Or(strings.ToUpper(p["security.protocol"]), configs.ProtocolPlaintext)
}

// ClientSecurity returns the TLS and SASL settings for connecting to host with these client properties (as in --command-config of
// Kafka's tools). Each is nil if unused.
func ClientSecurity(p Properties, host string) (secure *tls.Config, login sasl.Mechanism, err error) {
	protocol := p.ClientProtocol()
	if !slices.Contains(protocols, protocol) {
		return nil, nil, fmt.Errorf("security.protocol %q: write one of %s", firstWord(protocol), strings.Join(protocols, ", "))
	}
	if configs.Encrypted(protocol) {
		if secure, err = p.clientTLS(host); err != nil {
			return nil, nil, err
		}
	}
	if configs.Authenticated(protocol) {
		login, err = p.login()
	}
	return secure, login, err
}

func (p Properties) clientTLS(host string) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host}
	trusted, err := p.Trusted()
	if err != nil {
		return nil, err
	}
	if trusted != nil {
		c.RootCAs = tlsfiles.Pool(trusted)
	}
	pair, err := p.KeyPair()
	if err != nil {
		return nil, err
	}
	if pair != nil {
		c.Certificates = []tls.Certificate{*pair}
	}
	check, set := p["ssl.endpoint.identification.algorithm"]
	// Verification is replaced, not skipped: Go's supports neither an empty ssl.endpoint.identification.algorithm nor a host name
	// in the subject's CN, which Java still accepts.
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(s tls.ConnectionState) error {
		leaf := s.PeerCertificates[0]
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: c.RootCAs, Intermediates: tlsfiles.Pool(s.PeerCertificates[1:])}); err != nil {
			return err
		}
		if set && check == "" || len(leaf.DNSNames) == 0 && strings.EqualFold(leaf.Subject.CommonName, host) {
			return nil
		}
		return leaf.VerifyHostname(host)
	}
	return c, nil
}

func (p Properties) login() (sasl.Mechanism, error) {
	options := jaasOptions(p["sasl.jaas.config"])
	// sasl.username and sasl.password are librdkafka's names.
	user := cmp.Or(options["username"], p["sasl.username"])
	password := cmp.Or(options["password"], p["sasl.password"])
	isToken := strings.EqualFold(options["tokenauth"], "true")

	var login sasl.Mechanism
	switch mechanism := strings.ToUpper(cmp.Or(p["sasl.mechanism"], p["sasl.mechanisms"])); mechanism {
	case configs.MechanismPlain:
		login = plain.Auth{User: user, Pass: password}.AsMechanism()
	case configs.MechanismScramSHA256:
		login = scram.Auth{User: user, Pass: password, IsToken: isToken}.AsSha256Mechanism()
	case configs.MechanismScramSHA512:
		login = scram.Auth{User: user, Pass: password, IsToken: isToken}.AsSha512Mechanism()
	case "":
		return nil, errors.New("sasl.mechanism is not set, which means GSSAPI: Lockstep logs in with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
	default:
		return nil, fmt.Errorf("sasl.mechanism %q: Lockstep logs in with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", firstWord(mechanism))
	}
	if user == "" || password == "" {
		return nil, errors.New("sasl.jaas.config is missing username or password")
	}
	return login, nil
}

// firstWord shortens a value for an error. If a line break was lost, the next settings are part of it, with their passwords.
func firstWord(value string) string {
	if end := strings.IndexAny(value, " \t\r\n=:,;"); end >= 0 {
		return value[:end] + "..."
	}
	return value
}

var (
	// A comment, or an option whose value has double quotes, single quotes or none.
	jaasToken  = regexp.MustCompile(`(?s)/\*.*?\*/|//[^\n]*|([\w.$-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s;"']+))`)
	jaasEscape = regexp.MustCompile(`(?s)\\.`)
)

// jaasOptions returns the options of a login module.
func jaasOptions(text string) map[string]string {
	options := make(map[string]string)
	for _, m := range jaasToken.FindAllStringSubmatch(text, -1) {
		options[m[1]] = m[4] + jaasEscape.ReplaceAllStringFunc(m[2]+m[3], func(escaped string) string {
			if i := strings.Index(escapeLetters, escaped[1:]); i >= 0 {
				return escapedBytes[i : i+1]
			}
			return escaped[1:]
		})
	}
	return options
}
