package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/node"
)

func accessChecks(cfg configs.Config, set *brokerSet) (checks []Check) {
	b := cfg.Broker
	if b.AuthorizerHasACLs {
		checks = append(checks, hostACLCheck(set.local.Admin, b, false))
	}
	if open := leastRestrictedListener(cfg); open != "" {
		checks = append(checks, withAllowedClients(cfg, open, anonymousCheck(set.local.Admin, open, func(ctx context.Context) (broker.ConnAuth, error) {
			addr := cmp.Or(b.ClientServer, b.BootstrapServer)
			tlsConfig, err := node.UpstreamTLS(b, addr)
			if err != nil {
				return broker.ConnAuth{}, err
			}
			return probeAsClient(ctx, addr, tlsConfig)
		})))
	}
	if b.ClientCertificates.Enabled() {
		checks = append(checks, clientCertificateCheck(func(ctx context.Context) (broker.ConnAuth, error) { return probeWithCertificate(ctx, b) }))
	}
	if b.AuthenticatesClients() {
		brokers := map[int32]UserLister{set.self: set.local.Admin}
		for id, other := range set.others {
			brokers[id] = other.Admin
		}
		checks = append(checks, usersCheck(brokers, b.SASL.Username), keyFileCheck(cfg))
	}
	return append(checks, adminLoginCheck(cfg, set.local.Authorizer))
}

const (
	adminLoginName   = "admin login"
	adminLoginAdvice = "set admin.token_file on all nodes, and remove admin.insecure: docs/operating/security.md#the-admin-port"
)

// adminLoginCheck warns if Kafka clients need a login or an ACL, while the admin port has no login.
func adminLoginCheck(cfg configs.Config, authorizer func(context.Context) (string, error)) Check {
	warn := func(protection string) []Finding {
		return []Finding{{Severity: Warning, What: protection + ", and the admin port at " + cfg.Admin.Listen + " has no token",
			Why:  "with this release the port then serves only health checks and metrics, so lockstep status and the other commands are refused",
			Next: adminLoginAdvice}}
	}

	return Check{adminLoginName, func(ctx context.Context) []Finding {
		if cfg.Admin.HasLogin() {
			return ok("the admin port has a login")
		}
		if cfg.ClientsLogIn() {
			return warn("Kafka clients log in")
		}

		switch class, err := authorizer(ctx); {
		case err != nil:
			return unknown(startBrokerAdvice, "the admin port has no token, and it is not known whether the broker has an authorizer: %v", err)
		case class != "":
			return warn("the broker has an authorizer")
		}
		return ok("the admin port needs no token, because clients do not log in, and the broker has no authorizer")
	}}
}

// unauthenticatedListener returns a listener whose clients reach the broker with neither a SASL login nor a certificate, or "".
func unauthenticatedListener(cfg configs.Config) string {
	certified := cfg.Broker.ClientCertificates.Enabled() && cfg.SSL.ClientAuth == configs.ClientAuthRequired
	for _, l := range cfg.Listeners {
		if !l.Authenticated() && !(l.Encrypted() && certified) && !configs.Authenticated(cfg.Broker.ClientProtocol()) {
			return l.Name
		}
	}
	return ""
}

// probeAsClient connects to the broker as a client would, and returns what that client may do.
func probeAsClient(ctx context.Context, addr string, tlsConfig *tls.Config) (broker.ConnAuth, error) {
	a := broker.NewAdmin(broker.Config{BootstrapServer: addr, TLS: tlsConfig, RequestTimeout: requestTimeout})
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
	addr, tlsConfig := certified(&x509.Certificate{RawSubject: subject})
	return probeAsClient(ctx, addr, tlsConfig)
}

// allowedClients returns the clients that allowed_clients admits to a listener, or "" if it admits everyone.
func allowedClients(cfg configs.Config, listener string) string {
	if who, limited := cfg.AllowedAt(listener); limited && !who.Everyone() {
		return who.String()
	}
	return ""
}

// leastRestrictedListener returns an unauthenticated listener, preferably one without an allowed_clients entry.
func leastRestrictedListener(cfg configs.Config) string {
	public := cfg
	public.Listeners = slices.DeleteFunc(slices.Clone(cfg.Listeners), func(l configs.Listener) bool { return allowedClients(cfg, l.Name) != "" })
	return cmp.Or(unauthenticatedListener(public), unauthenticatedListener(cfg))
}

// withAllowedClients appends a listener's allowed_clients to the findings of c, and downgrades its errors to warnings.
func withAllowedClients(cfg configs.Config, listener string, c Check) Check {
	who := allowedClients(cfg, listener)
	if who == "" {
		return c
	}
	return Check{c.Name, func(ctx context.Context) []Finding {
		found := c.Run(ctx)
		for i := range found {
			found[i].What += fmt.Sprintf("; allowed_clients limits %s to %s", listener, who)
			if found[i].Severity == Error {
				found[i].Severity = Warning
			}
		}
		return found
	}}
}
