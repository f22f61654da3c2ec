package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/configs"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/broker"
	"lockstep/internal/security/authgate"
	"lockstep/internal/sys/watch"
	"lockstep/proxy/rights"
)

const keyAllowEveryone = "allow.everyone.if.no.acl.found"

// authorization is what is known of how the local broker authorizes clients.
type authorization struct {
	noAuthorizer    atomic.Bool // the broker has reported no authorizer since it last came up
	standard        atomic.Bool // its authorizer is Kafka's own, which decides by the ACLs alone
	deniesByDefault atomic.Bool // since it last came up, it has denied a resource without ACLs
	authorizer      watch.Value[authgate.Answer]
	settings        watch.Value[map[string]bool] // see announce.BrokerReport.AuthorizerSettings
	knowsPrincipals bool                         // see clientsHavePrincipals; set before Open

	protections *protections.Watch // set before Open; nil in a command that serves no clients

	topics   *topicList
	listings *broker.Admin // reads topics, so that clients cannot delay the node's own requests
}

// newGate returns the part that keeps clients away from a broker without the cluster's authorizer.
func (n *Node) newGate() *authgate.Gate {
	return authgate.New(authgate.Config{Broker: &n.broker.auth.authorizer,
		Authorizer: n.raft.Authorizer, CatalogChanged: n.raft.Catalog().CatalogChanged(), Current: n.parts.Requests.AccessCurrent,
		Authorizes: n.brokerAuthorizes, HostRules: n.access.HostRules, Logger: n.log.Named("access")})
}

// clientsHavePrincipals reports whether the broker knows some clients by a login or a certificate.
func clientsHavePrincipals(cfg configs.Config) bool {
	return cfg.Broker.ClientCertificates.Enabled() ||
		cfg.Broker.AuthenticatesClients() && slices.ContainsFunc(cfg.Listeners, configs.Listener.Authenticated)
}

// readAuthorizer asks the broker whether it has an authorizer. run is closed when that broker goes down.
func (b *localBroker) readAuthorizer(ctx context.Context, run <-chan struct{}) error {
	b.auth.settings.Set(nil) // they are of the broker's last run
	b.auth.deniesByDefault.Store(false)

	name, err := b.Authorizer(ctx)
	has := new(name != "")
	if err == nil && name == "" && b.auth.knowsPrincipals {
		// Redpanda names no authorizer, and still enforces ACLs. Kafka without an authorizer refuses to list any.
		switch _, err = b.ACLs(ctx); {
		case err == nil:
			has = nil
		case errors.Is(err, broker.ErrNoAuthorizer), errors.Is(err, broker.ErrUnsupported):
			err = nil
		}
	}

	var refused *broker.CodeError
	if errors.As(err, &refused) && refused.Code == kerr.ClusterAuthorizationFailed.Code {
		b.log.Warn("the broker hides whether it has an authorizer, so it is asked about every client", "error", err)
		has = new(true)
	} else if err != nil { // it may be temporary
		return fmt.Errorf("ask whether it has an authorizer: %w", err)
	}

	b.auth.standard.Store(name == "org.apache.kafka.metadata.authorizer.StandardAuthorizer" || name == "kafka.security.authorizer.AclAuthorizer")
	b.auth.noAuthorizer.Store(has != nil && !*has)
	b.auth.authorizer.Set(authgate.Answer{Has: has, Run: run})
	if name != "" {
		return b.readAuthorizerSettings(ctx)
	}
	return nil
}

// forListings returns what the proxy needs to filter listings. Only a node that reads the ACLs can predict denials.
func (b *localBroker) forListings(readsACLs bool) rights.LocalBroker {
	return rights.LocalBroker{
		Topics:            b.auth.topics.since,
		NoteDenyByDefault: func() { b.auth.deniesByDefault.Store(true) },
		Authorizer: func() (standard, mayAllowEveryone bool) {
			set := b.auth.settings.Get()
			return readsACLs && set != nil && b.auth.standard.Load(), set[keyAllowEveryone] && !b.auth.deniesByDefault.Load()
		},
	}
}

// readAuthorizerSettings finds out which of the settings that grant rights without an ACL are in the broker's file.
func (b *localBroker) readAuthorizerSettings(ctx context.Context) error {
	names, err := b.OwnHiddenSettings(ctx)
	if err != nil {
		return fmt.Errorf("ask for the authorizer's settings: %w", err)
	}

	set := make(map[string]bool)
	for _, key := range []string{keyAllowEveryone, "super.users"} {
		set[key] = slices.Contains(names, key)
	}
	b.auth.settings.Set(set)
	return nil
}
