package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/security/certwatch"
	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/lifecycle"
	"lockstep/proxy/server"
)

// issuerSection has the CA that issues certificates in the names of clients. lockstep init renew does not replace it.
const issuerSection = "broker.client_certificates"

// certificates loads a node's TLS files, and monitors their expiry and the other files that a start needs.
type certificates struct {
	*certwatch.Watch
	files *startFiles
	log   hclog.Logger
}

func newCertificates(log hclog.Logger) certificates {
	return certificates{certwatch.New(log), new(startFiles), log}
}

// addTo adds the monitoring to a stack. The first check is finished before anyone can ask for the status.
func (c certificates) addTo(s *lifecycle.Stack, cfg configs.Config) {
	s.OnOpen(func() error {
		c.Check(time.Now())
		return nil
	})
	s.Go(c.Watch.Run)
	s.Go(func(ctx context.Context) { c.files.Run(ctx, cfg) })
}

// Findings are for status.
func (c certificates) Findings() []finding.Finding {
	return slices.Concat(c.Watch.Findings(), c.files.findings.Get())
}

// expiry checks the loaded certificates once. It returns those that have expired as an error.
func (c certificates) expiry() (warnings []string, err error) {
	c.Check(time.Now())

	found := slices.Clone(c.Watch.Findings())
	for i, f := range found {
		if f.Kind == finding.RevocationListOutdated { // the node still starts, and serves its clients
			found[i] = f.As(finding.Warning)
		}
	}

	expired, warnings := finding.Messages(found)
	for _, problem := range expired {
		err = errors.Join(err, errors.New(problem))
	}
	return warnings, err
}

// secureListeners adds TLS and SASL to the listeners, which are in the order of the
// configuration.
func (c certificates) secureListeners(cfg configs.Config, listeners []server.Listener) error {
	var files *tlsfiles.Server
	for i, l := range cfg.Listeners {
		listeners[i].SASL = l.Authenticated()
		if !l.Encrypted() {
			continue
		}
		if files == nil {
			var err error
			files, err = c.load("ssl", cfg.SSL)
			if err != nil {
				return err
			}
			c.AddCheck(func(now time.Time) []finding.Finding { return outdatedList(files, now) })
		}
		listeners[i].TLS = files.Config()
	}
	return nil
}

func outdatedList(files *tlsfiles.Server, now time.Time) []finding.Finding {
	issuer, due := files.OutdatedList(now)
	if due.IsZero() {
		return nil
	}
	return []finding.Finding{finding.New(finding.RevocationListOutdated, "the revocation list of %.100q in ssl.crl_file was due to be replaced on %s UTC",
		issuer, due.UTC().Format(time.DateTime))}
}

// load reads the TLS files of a section of the configuration. It logs when new files
// replace them.
func (c certificates) load(section string, t configs.SSL) (*tlsfiles.Server, error) {
	f := tlsfiles.Files{CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile, CRLFile: t.CRLFile, ClientAuth: t.ClientAuth}
	s, err := tlsfiles.Load(f, func(err error) {
		if err != nil {
			c.log.Error("new TLS files cannot be used; the previous certificate stays in use", "of", section, "error", err,
				"next", "fix the files of "+section+"; the next connection uses them")
			return
		}
		c.log.Info("loaded new TLS files", "of", section, "certificate", f.CertFile)
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", section, err)
	}
	next := "replace " + t.CertFile + " and its key, and put the new certificate into the broker's truststore"
	if section != issuerSection {
		next = "renew " + t.CertFile + ", which needs no restart: " + certwatch.RenewStep
	}
	c.Add(certwatch.Source{Name: section, Next: next,
		InUse: func(now time.Time) *x509.Certificate { own, _ := s.Ends(now); return own }})
	c.Add(certwatch.Source{Name: section + ".ca_file", Next: certwatch.NewCAStep + ", and remove this one from " + t.CAFile,
		InUse: func(now time.Time) *x509.Certificate { _, ca := s.Ends(now); return ca }})
	return s, nil
}

// watchBroker monitors the expiry of the broker.ssl certificates. They are loaded only at startup.
func (c certificates) watchBroker(files configs.TLS) {
	// These files were loaded once already, so an error means that the setting is empty.
	own, _ := tlsfiles.ReadCertificates(files.CertFile)
	cas, _ := tlsfiles.ReadCertificates(files.CAFile)
	c.Add(certwatch.Source{Name: "broker.ssl", Next: "replace " + files.CertFile + " and its key, and restart the node",
		InUse: func(time.Time) *x509.Certificate { return tlsfiles.FirstToExpire(own) }})
	c.Add(certwatch.Source{Name: "broker.ssl.ca_file", Next: "replace it in " + files.CAFile + ", and restart the node",
		InUse: func(now time.Time) *x509.Certificate { return tlsfiles.NextCAToExpire(cas, own, now) }})
}

// watchPresented monitors the expiry of the certificate that the broker last presented on connections that use secure (nil for
// plaintext). setting is the name used in warnings.
func (c certificates) watchPresented(setting string, secure *tls.Config) {
	if secure == nil {
		return
	}
	shown := new(atomic.Pointer[x509.Certificate])
	secure.VerifyConnection = func(s tls.ConnectionState) error {
		shown.Store(tlsfiles.FirstToExpire(s.PeerCertificates))
		return nil
	}
	c.Add(certwatch.Source{Name: setting, Next: "renew it in the broker's keystore", InUse: func(time.Time) *x509.Certificate { return shown.Load() }})
}

// certified returns a function that gives the address and TLS settings for dialing the broker with a certificate in a
// client's name. It returns nil if broker.client_certificates is not set.
func (c certificates) certified(b configs.Broker) (func(*x509.Certificate) (string, *tls.Config), error) {
	const section = issuerSection
	cc := b.ClientCertificates
	if !cc.Enabled() {
		return nil, nil
	}
	ca, err := c.load(section, configs.SSL{CertFile: cc.CACertFile, KeyFile: cc.CAKeyFile})
	if err != nil {
		return nil, err
	}
	issuer, err := tlsfiles.NewIssuer(ca)
	if err != nil {
		return nil, fmt.Errorf("%s.ca_cert_file: %w", section, err)
	}
	base, err := BrokerTLS(configs.TLS{CAFile: b.SSL.CAFile}, cc.Server)
	if err != nil {
		return nil, err
	}
	c.watchPresented(section+".server", base)
	return func(client *x509.Certificate) (string, *tls.Config) {
		secure := base.Clone()
		secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return issuer.For(client, time.Now()) }
		return cc.Server, secure
	}, nil
}

// adminTLS returns the TLS configuration of the admin port, nil for plain HTTP. With a client CA the port asks
// for a certificate but does not require one, because reading needs none.
func (c certificates) adminTLS(cfg configs.TLS) (*tls.Config, error) {
	if !cfg.Enabled() {
		return nil, nil
	}
	clientAuth := tlsfiles.ClientAuthNone
	if cfg.CAFile != "" {
		clientAuth = tlsfiles.ClientAuthRequested
	}
	files, err := c.load("admin.tls", configs.SSL{TLS: cfg, ClientAuth: clientAuth})
	if err != nil {
		return nil, err
	}
	return files.Config(), nil
}

// adminToken returns the token that the node's admin port requires, "" if none.
func adminToken(cfg configs.Admin) (string, error) {
	if cfg.TokenFile == "" {
		return "", nil
	}
	return admin.ReadToken(cfg.TokenFile)
}

// Certified returns a function that maps a verified client certificate to the broker address and TLS settings for that client.
func Certified(b configs.Broker) (func(*x509.Certificate) (addr string, _ *tls.Config), error) {
	return newCertificates(hclog.NewNullLogger()).certified(b)
}
