package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/node"
)

func accessChecks(cfg configs.Config, l *topicLister) (checks []Check) {
	b := cfg.Broker
	if b.AuthorizerHasACLs {
		checks = append(checks, hostACLCheck(l.own.Admin, b, false))
	}
	if open := mostOpen(cfg); open != "" {
		checks = append(checks, withAllowedClients(cfg, open, anonymousCheck(l.own.Admin, open, func(ctx context.Context) (broker.ConnAuth, error) {
			addr := cmp.Or(b.ClientServer, b.BootstrapServer)
			secure, err := node.UpstreamTLS(b, addr)
			if err != nil {
				return broker.ConnAuth{}, err
			}
			return probeAsClient(ctx, addr, secure)
		})))
	}
	if b.ClientCertificates.Enabled() {
		checks = append(checks, clientCertificateCheck(func(ctx context.Context) (broker.ConnAuth, error) { return probeWithCertificate(ctx, b) }))
	}
	if b.AuthenticatesClients() {
		brokers := map[int32]UserLister{l.self: l.own.Admin}
		for id, other := range l.others {
			brokers[id] = other.Admin
		}
		_, err := node.SCRAMKeys(cfg)
		checks = append(checks, usersCheck(brokers, b.SASL.Username), keyFileCheck(cfg.SCRAM.KeyFile, cfg.DataDir, err))
	}
	return checks
}

// withoutLogin returns a listener whose clients reach the broker without a login and without a
// certificate, "" if there is none.
func withoutLogin(cfg configs.Config) string {
	certified := cfg.Broker.ClientCertificates.Enabled() && cfg.SSL.ClientAuth == configs.ClientAuthRequired
	for _, l := range cfg.Listeners {
		if !l.Authenticated() && !(l.Encrypted() && certified) && !configs.Authenticated(cfg.Broker.ClientProtocol()) {
			return l.Name
		}
	}
	return ""
}

// probeAsClient connects to the broker as a client would, and returns what that client may do.
func probeAsClient(ctx context.Context, addr string, secure *tls.Config) (broker.ConnAuth, error) {
	a := broker.NewAdmin(broker.Config{BootstrapServer: addr, TLS: secure, RequestTimeout: requestTimeout})
	s, err := a.ConnAuth(ctx)
	return s, errors.Join(err, a.Close())
}

// probeWithCertificate is probeAsClient for a client with a certificate.
func probeWithCertificate(ctx context.Context, b configs.Broker) (broker.ConnAuth, error) {
	certified, err := node.Certified(b)
	if err != nil {
		return broker.ConnAuth{}, err
	}
	subject, err := asn1.Marshal(pkix.Name{CommonName: "lockstep-doctor"}.ToRDNSequence())
	if err != nil {
		return broker.ConnAuth{}, err
	}
	addr, secure := certified(&x509.Certificate{RawSubject: subject})
	return probeAsClient(ctx, addr, secure)
}
