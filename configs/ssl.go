package configs

import "fmt"

// SSL names the PEM files of the client listeners that use TLS, and says whether
// clients must present a certificate (in Kafka ssl.keystore, ssl.truststore and
// ssl.client.auth).
type SSL struct {
	TLS        `yaml:",inline"`
	ClientAuth string `yaml:"client_auth"`
	CRLFile    string `yaml:"crl_file"`
}

// Values of ssl.client_auth.
const (
	ClientAuthNone      = "none"
	ClientAuthRequested = "requested"
	ClientAuthRequired  = "required"
)

// validateTrust refuses listeners whose names promise TLS or SASL without the settings for
// it.
func (c Config) validateTrust(p *problems) {
	c.validateProtocolMap(p)
	s := c.SSL
	encrypted := ""
	for _, l := range c.Listeners {
		if l.Encrypted() {
			encrypted = l.String()
		}
		if l.Authenticated() && !c.Broker.AuthenticatesClients() {
			p.add("listeners", l, "the broker authenticates clients, and none of its SASL listeners is configured",
				"set broker.client_server and broker.client_security_protocol to the broker's own SASL listener")
		}
	}
	switch {
	case !p.oneOf("ssl.client_auth", s.ClientAuth):
	case encrypted != "" && (s.CertFile == "" || s.KeyFile == ""):
		p.add("listeners", encrypted, "TLS needs a certificate and its key", "set ssl.cert_file and ssl.key_file")
	case encrypted == "" && s != Default().SSL:
		p.add("ssl", fmt.Sprintf("cert_file %s, key_file %s, ca_file %s, client_auth %s", s.CertFile, s.KeyFile, s.CAFile, s.ClientAuth),
			"no listener is called SSL or SASL_SSL, so nothing would be encrypted", "rename a listener, name it in listener_security_protocol_map, or remove ssl")
	case s.ClientAuth != ClientAuthNone && s.CAFile == "":
		p.add("ssl.client_auth", s.ClientAuth, "no CA is trusted for client certificates", "set ssl.ca_file")
	case s.ClientAuth == ClientAuthNone && s.CRLFile != "":
		p.add("ssl.client_auth", s.ClientAuth, "ssl.crl_file is set, and clients are asked for no certificate", "set it to required, or remove ssl.crl_file")
	}
}

// validateAdmin refuses an admin port outside loopback on which anybody could change the
// cluster.
func (c Config) validateAdmin(p *problems) {
	a := c.Admin
	host, _, err := splitAddress(a.Listen)
	restricted := a.HasLogin()
	switch {
	case err != nil:
		p.add("admin.listen", a.Listen, "not an address", "write host:port, such as 127.0.0.1:7501")
	case a.TLS.Enabled() && (a.TLS.CertFile == "" || a.TLS.KeyFile == ""):
		p.add("admin.tls", fmt.Sprintf("cert_file %s, key_file %s, ca_file %s", a.TLS.CertFile, a.TLS.KeyFile, a.TLS.CAFile),
			"TLS needs a certificate and its key", "set admin.tls.cert_file and admin.tls.key_file, or remove admin.tls")
	case restricted && a.Insecure:
		p.add("admin.insecure", true, "admin.token_file or admin.tls.ca_file is set as well", "remove one of the two")
	case !IsLoopback(host) && !restricted && !a.Insecure:
		p.add("admin.listen", a.Listen, "outside loopback whoever reaches the admin port could change the cluster",
			"set admin.token_file (openssl rand -hex 32 makes a token), or admin.tls with ca_file to ask for clients' certificates, or admin.insecure: true if the network is closed to everybody else")
	}
}

// ClientsLogIn reports whether the node or its broker asks Kafka clients for a login or a certificate.
func (c Config) ClientsLogIn() bool {
	return c.Broker.MayRefuseClients() || c.SSL.ClientAuth == ClientAuthRequired
}

// HasLogin reports whether the admin port asks for a token or a certificate.
func (a Admin) HasLogin() bool { return a.TokenFile != "" || a.TLS.CAFile != "" }

// ReadableToken reports whether the admin token is sent in plain HTTP, possibly over an
// open network.
func (a Admin) ReadableToken() bool {
	host, _, err := splitAddress(a.Listen)
	return a.TokenFile != "" && !a.TLS.Enabled() && (err != nil || !IsLoopback(host))
}
