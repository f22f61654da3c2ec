package configs

import (
	"fmt"
	"slices"
	"strings"
)

// SASL says how the node authenticates to its broker. The password is in a file, so that it
// does not appear in a configuration, an environment or a command line.
type SASL struct {
	Mechanism    string `yaml:"mechanism"`
	Username     string `yaml:"username"`
	PasswordFile string `yaml:"password_file"`
}

// ClientCertificates passes a client's TLS identity on to the broker. The node issues each client certificate
// again, with a CA of its own that one listener of the broker trusts.
type ClientCertificates struct {
	Server     string `yaml:"server"`
	CACertFile string `yaml:"ca_cert_file"`
	CAKeyFile  string `yaml:"ca_key_file"`
}

// Enabled reports whether any key is set. Validate refuses an incomplete set.
func (c ClientCertificates) Enabled() bool { return c != ClientCertificates{} }

// SCRAM has the file with the keys that encrypt users' passwords in the Raft log.
type SCRAM struct {
	KeyFile string `yaml:"key_file"`
}

// Values of broker.security_protocol, as Kafka's security.protocol.
const (
	ProtocolPlaintext     = "PLAINTEXT"
	ProtocolSSL           = "SSL"
	ProtocolSASLPlaintext = "SASL_PLAINTEXT"
	ProtocolSASLSSL       = "SASL_SSL"
)

// Values of broker.sasl.mechanism.
const (
	MechanismPlain       = "PLAIN"
	MechanismScramSHA256 = "SCRAM-SHA-256"
	MechanismScramSHA512 = "SCRAM-SHA-512"
)

var protocols = []string{ProtocolPlaintext, ProtocolSSL, ProtocolSASLPlaintext, ProtocolSASLSSL}

// Encrypted reports whether a protocol uses TLS.
func Encrypted(protocol string) bool { return strings.HasSuffix(protocol, "SSL") }

// Authenticated reports whether a protocol uses SASL.
func Authenticated(protocol string) bool { return strings.HasPrefix(protocol, "SASL_") }

// ClientProtocol returns the protocol of the clients' own connections to the broker.
func (b Broker) ClientProtocol() string {
	if b.ClientServer == "" {
		return b.SecurityProtocol
	}
	return b.ClientSecurityProtocol
}

// AuthenticatesClients reports whether the broker can authenticate clients: it has a
// listener for them, or Lockstep itself uses SASL.
func (b Broker) AuthenticatesClients() bool {
	return b.ClientServer != "" || Authenticated(b.SecurityProtocol)
}

// MayRefuseClients reports whether the broker may reject unknown clients: it uses SASL, or asks for certificates.
func (b Broker) MayRefuseClients() bool {
	return b.AuthenticatesClients() || b.SSL.CertFile != "" || b.ClientCertificates.Enabled()
}

// ClientsMustLogIn reports whether clients' connections to the broker present the node's certificate. If the
// listener turned out to lack SASL, a client without a login would get the node's principal.
func (b Broker) ClientsMustLogIn() bool {
	return b.ClientProtocol() == ProtocolSASLSSL && b.SSL.CertFile != ""
}

func (c Config) validateBrokerSecurity(p *problems) {
	b := c.Broker
	p.oneOf("broker.security_protocol", b.SecurityProtocol)
	p.oneOf("broker.client_security_protocol", b.ClientSecurityProtocol)
	if b.ClientServer == "" && b.ClientSecurityProtocol != ProtocolPlaintext {
		p.add("broker.client_security_protocol", b.ClientSecurityProtocol, "broker.client_server is not set", "set it, or remove this key")
	}
	if b.SSL.Enabled() && !Encrypted(b.SecurityProtocol) && !Encrypted(b.ClientSecurityProtocol) && !b.ClientCertificates.Enabled() {
		p.add("broker.ssl", b.SSL.CAFile, "neither protocol towards the broker is encrypted", "set broker.security_protocol or broker.client_security_protocol to SSL or SASL_SSL, or remove broker.ssl")
	}
	if (b.SSL.CertFile == "") != (b.SSL.KeyFile == "") {
		p.add("broker.ssl", fmt.Sprintf("cert_file %s, key_file %s", b.SSL.CertFile, b.SSL.KeyFile), "one without the other", "set both or none")
	}
	c.validateClientCertificates(p)
	c.validateBrokerListeners(p)
	switch {
	case !Authenticated(b.SecurityProtocol) && b.SASL != (SASL{}):
		p.add("broker.sasl", b.SASL.Mechanism, "broker.security_protocol has no SASL", "set it to SASL_SSL or SASL_PLAINTEXT, or remove broker.sasl")
	case !Authenticated(b.SecurityProtocol):
	case !p.oneOf("broker.sasl.mechanism", b.SASL.Mechanism):
	case b.SASL.Username == "":
		p.missing("broker.sasl.username", "name the broker's user for Lockstep, one of its super.users")
	case b.SASL.PasswordFile == "":
		p.missing("broker.sasl.password_file", "name a file that holds the password of broker.sasl.username")
	}
}

func (c Config) validateClientCertificates(p *problems) {
	const key = "broker.client_certificates"
	cc := c.Broker.ClientCertificates
	_, _, err := splitAddress(cc.Server)
	switch {
	case !cc.Enabled():
	case err != nil:
		p.add(key+".server", cc.Server, "not an address", "write host:port of the broker's SSL listener that trusts "+key+".ca_cert_file")
	case cc.CACertFile == "" || cc.CAKeyFile == "":
		p.add(key, fmt.Sprintf("ca_cert_file %s, ca_key_file %s", cc.CACertFile, cc.CAKeyFile), "the node needs a CA of its own, with its key", "set both")
	case c.SSL.ClientAuth == ClientAuthNone || !slices.ContainsFunc(c.Listeners, func(l Listener) bool { return l.SecurityProtocol() == ProtocolSSL }):
		p.add(key+".server", cc.Server, "no listener uses a client's certificate as its principal",
			"add a listener called SSL, and set ssl.client_auth to required or requested")
	}
}
