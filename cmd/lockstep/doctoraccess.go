package main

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
	"lockstep/internal/ops/doctor"
)

func certificateChecks(cfg configs.Config) (checks []doctor.Check) {
	for _, s := range []struct {
		section string
		configs.TLS
	}{{"raft.tls", cfg.Raft.TLS}, {"ssl", cfg.SSL.TLS}, {"admin.tls", cfg.Admin.TLS}, {"broker.ssl", cfg.Broker.SSL},
		{"broker.client_certificates", configs.TLS{CertFile: cfg.Broker.ClientCertificates.CACertFile}}} {
		if s.CertFile != "" {
			checks = append(checks, doctor.CertificateCheck(s.section, s.CertFile))
		}
		if s.CAFile != "" {
			checks = append(checks, doctor.CACheck(s.section+".ca_file", s.CAFile, s.CertFile))
		}
	}
	if ca := cfg.Admin.TLS.CAFile; ca != "" {
		checks = append(checks, doctor.SharedAuthorityCheck(ca, map[string]string{"ssl.ca_file": cfg.SSL.CAFile, "raft.tls.ca_file": cfg.Raft.TLS.CAFile, "broker.ssl.ca_file": cfg.Broker.SSL.CAFile}))
	}
	return checks
}

// accessChecks look at who may do what.
func accessChecks(cfg configs.Config, l *topicLister) (checks []doctor.Check) {
	b := cfg.Broker
	if b.AuthorizerHasACLs {
		checks = append(checks, doctor.HostACLCheck(l.own.Admin))
	}
	if open := withoutLogin(cfg); open != "" {
		checks = append(checks, doctor.AnonymousCheck(l.own.Admin, open, func(ctx context.Context) (broker.Standing, error) {
			addr := cmp.Or(b.ClientServer, b.BootstrapServer)
			secure, err := node.UpstreamTLS(b, addr)
			if err != nil {
				return broker.Standing{}, err
			}
			return standing(ctx, addr, secure)
		}))
	}
	if b.ClientCertificates.Enabled() {
		checks = append(checks, doctor.ClientCertificateCheck(func(ctx context.Context) (broker.Standing, error) { return certifiedStanding(ctx, b) }))
	}
	if b.AuthenticatesClients() {
		brokers := map[int32]doctor.UserLister{l.self: l.own.Admin}
		for id, other := range l.others {
			brokers[id] = other.Admin
		}
		_, err := node.SCRAMKeys(cfg)
		checks = append(checks, doctor.UsersCheck(brokers, b.SASL.Username), doctor.KeyFileCheck(cfg.SCRAM.KeyFile, cfg.DataDir, err))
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

// standing connects to the broker as a client would.
func standing(ctx context.Context, addr string, secure *tls.Config) (broker.Standing, error) {
	a := broker.NewAdmin(broker.Config{BootstrapServer: addr, TLS: secure, RequestTimeout: doctorRequestTimeout})
	s, err := a.Standing(ctx)
	return s, errors.Join(err, a.Close())
}

// certifiedStanding is standing for a client with a certificate.
func certifiedStanding(ctx context.Context, b configs.Broker) (broker.Standing, error) {
	certified, err := node.Certified(b)
	if err != nil {
		return broker.Standing{}, err
	}
	subject, err := asn1.Marshal(pkix.Name{CommonName: "lockstep-doctor"}.ToRDNSequence())
	if err != nil {
		return broker.Standing{}, err
	}
	addr, secure := certified(&x509.Certificate{RawSubject: subject})
	return standing(ctx, addr, secure)
}
