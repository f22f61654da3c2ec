package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/security/aclsync"
	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
)

// Authorizer queries the local broker's authorizer.
type Authorizer interface {
	// Authorizer returns the authorizer's class name, or "" if the broker has none.
	Authorizer(ctx context.Context) (string, error)
	ACLs(ctx context.Context) ([]kafkawire.ACL, error)
}

// maxACLFindings is how many ACLs get a finding of their own.
const maxACLFindings = 20

// hostACLCheck reports the broker's host-specific ACLs. Before the broker is put behind a node, an ACL that would lock out a
// working client is an error.
func hostACLCheck(b Authorizer, cfg configs.Broker, beforeMigration bool) Check {
	return Check{"hosts in ACLs", func(ctx context.Context) (out []Finding) {
		if class, err := b.Authorizer(ctx); err == nil && class == "" {
			return ok("the broker has no authorizer")
		}
		acls, err := b.ACLs(ctx)
		if code, refused := errors.AsType[*broker.CodeError](err); refused && !code.Retriable() {
			return []Finding{{Severity: Error, What: err.Error(), Why: "the node serves no clients until it has read the ACLs",
				Next: "make lockstep's user one of the broker's super.users, or set broker.authorizer_has_acls to false"}}
		} else if err != nil && !errors.Is(err, broker.ErrNoAuthorizer) {
			return unknown(startBrokerAdvice, "the broker does not return its ACLs: %v", err)
		}
		for _, acl := range acls {
			if why := hostrules.Problem(acl); why != "" {
				f := Finding{Severity: Warning, What: acl.String(), Why: "this ACL may lock clients out; " + why,
					Next: "add its replacement with kafka-acls.sh, then remove it"}
				if beforeMigration && locksOut(acl, acls) {
					f.Severity = Error
				}
				out = append(out, f)
			} else if hostrules.NamesHost(acl) {
				out = append(out, denyFindings(acl, cfg.RelayHost() != "")...)
			}
		}
		slices.SortFunc(out, func(a, b Finding) int {
			return cmp.Or(severityRank[b.Severity]-severityRank[a.Severity], cmp.Compare(a.What, b.What))
		})
		if more := len(out) - maxACLFindings; more > 0 {
			out = append(out[:maxACLFindings], Finding{Severity: out[maxACLFindings].Severity, What: fmt.Sprintf("and %d more; kafka-acls.sh --list shows them", more)})
		}
		if out == nil {
			return ok("no ACL names a host")
		}
		return out
	}}
}

// denyFindings reports how a DENY ACL for a host is enforced. The relay in the broker's container hides the client's address, so the ACL
// applies to all relayed clients. DESCRIBE is exempt, because clients need it to bootstrap through the relay.
func denyFindings(acl kafkawire.ACL, relay bool) []Finding {
	op := kmsg.ACLOperation(acl.Operation)
	switch {
	case !relay:
		return ok("the node enforces %s, also for super users", acl)
	case op != kmsg.ACLOperationAll && op != kmsg.ACLOperationDescribe:
		return ok("the node enforces %s, also for super users; on connections through the broker's container it applies for every host",
			acl)
	}
	return []Finding{{Severity: Warning, What: fmt.Sprintf("%s does not deny DESCRIBE through the relay in the broker's container", acl),
		Why:  "the denied host can still see names and offsets through that container; the relay denies the other operations to all hosts",
		Next: "keep that host out of the project's networks, or deny the principal; see docs/start/compose.md#migrate-a-broker-in-a-container"}}
}

// locksOut reports whether a problematic host ACL would deny a client behind a node. An ALLOW still works if its host is the
// node's address (127.0.0.1), or if the same ACL exists for "*".
func locksOut(acl kafkawire.ACL, all []kafkawire.ACL) bool {
	anyHost := acl
	anyHost.Host = "*"
	return acl.Permission != int8(kmsg.ACLPermissionTypeAllow) || acl.Host != "127.0.0.1" && !slices.Contains(all, anyHost)
}

// anonymousCheck reports what a listener's clients may do without SASL or a certificate. connect connects as such a client.
func anonymousCheck(b Authorizer, listener string, connect func(context.Context) (broker.ConnAuth, error)) Check {
	return Check{"clients without a login", func(ctx context.Context) []Finding {
		class, err := b.Authorizer(ctx)
		if err != nil {
			return unknown(startBrokerAdvice, "the broker cannot be queried: %v", err)
		}
		s, err := connect(ctx)
		switch {
		case err != nil:
			return []Finding{{Severity: Warning, What: fmt.Sprintf("the broker refuses such clients: %v", err),
				Why:  "clients of the listener " + listener + " are served only after a SASL login; they are never given the node's certificate",
				Next: "set broker.client_certificates for clients with certificates, or point broker.client_server to a listener that requires none"}}
		case class == "":
			return ok("the broker has no authorizer: such clients may do everything")
		case s.AltersCluster:
			return []Finding{{Severity: Error, What: fmt.Sprintf("such clients have the principal %s, which may alter the cluster",
				cmp.Or(s.Principal, "anonymous")),
				Why: "any client of the listener " + listener + " can grant itself every permission, despite the broker's authorizer",
				Next: "remove that principal from super.users and its ACLs, or change the listener to SASL_PLAINTEXT or SASL_SSL; " +
					"see docs/operating/security.md"}}
		}
		return ok("such clients have the principal %s, which may not alter the cluster", cmp.Or(s.Principal, "anonymous"))
	}}
}

// clientCertificateCheck verifies that the broker derives principals from the client certificates that the node issues. connect
// connects with such a certificate.
func clientCertificateCheck(connect func(context.Context) (broker.ConnAuth, error)) Check {
	return Check{"clients with a certificate", func(ctx context.Context) []Finding {
		const next = "on the broker's listener at broker.client_certificates.server, set ssl.client.auth=required, and trust ca_cert_file"
		switch s, err := connect(ctx); {
		case err != nil:
			return []Finding{{Severity: Error, What: fmt.Sprintf("the broker refuses a certificate of the node's CA for CN=lockstep-doctor: %v", err),
				Why: "no client with a certificate is served, unless ssl.principal.mapping.rules refuses only this test name", Next: next}}
		case s.Principal == "User:"+broker.Anonymous:
			return []Finding{{Severity: Error, What: "the broker does not ask for the certificate",
				Why: "all clients with a certificate get the principal " + s.Principal, Next: next}}
		case s.Principal == "":
			return unknown("test it with a real client", "the broker accepts the certificate, but does not report the principal")
		default:
			return ok("the broker knows CN=lockstep-doctor as %s", s.Principal)
		}
	}}
}

type UserLister interface {
	Users(ctx context.Context) ([]kafkawire.User, error)
}

// usersCheck reports SCRAM users that are missing on some brokers. brokers is keyed by node id, and nodeUser is the user as which the
// nodes log in. A running node makes this comparison itself.
func usersCheck(brokers map[int32]UserLister, nodeUser string) Check {
	return Check{"SCRAM users", func(ctx context.Context) (out []Finding) {
		if len(brokers) < 2 {
			return ok("a running node compares the users; before the first start, name the other brokers with --brokers")
		}
		ids := slices.Sorted(maps.Keys(brokers))
		holdings := make(map[int32]*aclsync.Holdings)
		for _, id := range ids {
			users, err := brokers[id].Users(ctx)
			if err != nil {
				return unknown("compare them with kafka-configs.sh --describe --entity-type users",
					"the broker of node %d does not list its users: %v", id, err)
			}
			holdings[id] = aclsync.HoldingUsers(nodeUser, users)
		}
		for _, id := range ids {
			for _, other := range ids {
				if users, _, _ := holdings[id].Lacks(holdings[other]); users != "" {
					out = append(out, Finding{Severity: Error,
						What: fmt.Sprintf("the broker of node %d is missing users that node %d has: %s", id, other, users),
						Why:  "their logins fail as soon as that node leads",
						Next: "set their passwords through a node, with scram.key_file, or on that broker"})
					break
				}
			}
		}
		if out == nil {
			return ok("all brokers have the same users; their passwords cannot be compared")
		}
		return out
	}}
}

func keyFileCheck(cfg configs.Config) Check {
	return Check{"scram.key_file", func(context.Context) []Finding {
		file := cfg.SCRAM.KeyFile
		abs, _ := filepath.Abs(file)
		dir, _ := filepath.Abs(cfg.DataDir)
		switch _, err := node.SCRAMKeys(cfg); {
		case file == "":
			return ok("no key file is set, so SCRAM users must be set on each broker")
		case err != nil:
			return []Finding{{Severity: Error, What: err.Error(), Why: "the node does not start without the key file",
				Next: "copy the key file from another node"}}
		case strings.HasPrefix(abs, dir+string(filepath.Separator)):
			return []Finding{{Severity: Warning, What: file + " is below data_dir", Why: "anyone who gets a copy of data_dir can log " +
				"in as any user", Next: "move the file out of data_dir, for example to /etc/lockstep"}}
		}
		return ok("%s holds a key", file)
	}}
}
