package rights

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
	"lockstep/proxy/upstream"
)

// ClusterName is the only name of a cluster in ACLs (Resource.CLUSTER_NAME).
const ClusterName = "kafka-cluster"

// errACLsUnknown is the cause while the node cannot confirm that its broker's ACLs are in sync with the cluster's.
var errACLsUnknown = fmt.Errorf("%w: the node does not know that its broker has the cluster's ACLs", upstream.ErrLost)

// Hosts applies the ACLs that name a host, because the broker does not see the client's address. Every decision of a
// Checker includes it. For requests that are forwarded to the broker it is the only check needed.
type Hosts struct {
	rules  *hostrules.Rules // nil if no ACL names a host
	client hostrules.Client
	cause  error // why the decisions are unknown
	log    *Denials
}

// Ready returns an error until the broker has the cluster's ACLs and users.
func (c Checker) Ready(ctx context.Context) error {
	if c.Authorizes && c.HostRules(ctx) == nil {
		return errACLsUnknown
	}
	return nil
}

// Hosts returns the decisions of the ACLs that name hosts.
func (c Checker) Hosts(ctx context.Context) Hosts {
	if !c.Authorizes {
		return Hosts{}
	}
	rules := c.HostRules(ctx)
	switch {
	case rules == nil:
		return Hosts{cause: c.unknown(errACLsUnknown).cause}
	case rules.None():
		return Hosts{}
	}
	principal, err := c.Principal(ctx)
	if err != nil {
		return Hosts{cause: c.unknown(err).cause}
	}

	relayed, err := c.isRelayed(ctx)
	if err != nil {
		return Hosts{cause: c.unknown(err).cause}
	}
	return Hosts{rules: rules, client: hostrules.Client{Addr: c.Addr, Principal: principal, Relayed: relayed}, log: c.Denials}
}

// isRelayed asks once for each connection.
func (c Checker) isRelayed(ctx context.Context) (bool, error) {
	if c.relayed == nil && c.IsRelay != nil {
		is, err := c.IsRelay(ctx, c.Addr)
		if err != nil {
			return false, fmt.Errorf("%w: %w", upstream.ErrLost, err)
		}
		c.relayed = &is
	}
	return c.relayed != nil && *c.relayed, nil
}

// Principal returns who the client is to the broker's authorizer, such as User:alice, by the
// broker's own mapping rules. It is empty if the broker has no way to tell.
func (c Checker) Principal(ctx context.Context) (string, error) {
	if c.principal != nil {
		return *c.principal, nil
	}
	if !c.Offered(kmsg.CreateDelegationToken) {
		return "", nil
	}
	req := kafkawire.WhoAmI()
	resp, err := c.askWithoutACLCheck[*kmsg.CreateDelegationTokenResponse](ctx, req.Version, req)
	if err != nil {
		return "", err
	}
	principal := kafkawire.YouAre(resp)
	c.principal = &principal
	return principal, nil
}

// None reports whether no host ACL restricts the client.
func (h Hosts) None() bool { return h.rules == nil && h.cause == nil }

// Topic returns the decision about operations on a topic.
func (h Hosts) Topic(ops Operations, name string) Decision {
	return h.decision(h.barred(kmsg.ACLResourceTypeTopic, name)&ops != 0, noTopic).about(h.log, ops, kmsg.ACLResourceTypeTopic, name)
}

// Group returns the decision about operations on a consumer group.
func (h Hosts) Group(ops Operations, name string) Decision {
	return h.decision(h.barred(kmsg.ACLResourceTypeGroup, name)&ops != 0, noGroup).about(h.log, ops, kmsg.ACLResourceTypeGroup, name)
}

// Cluster returns the decision about operations on the cluster.
func (h Hosts) Cluster(ops Operations) Decision {
	return h.decision(h.barred(kmsg.ACLResourceTypeCluster, ClusterName)&ops != 0, noCluster).aboutCluster(h.log, ops)
}

// Settings returns the decision about DescribeConfigs or AlterConfigs on a resource.
func (h Hosts) Settings(op Operations, kind kmsg.ConfigResourceType, name string) Decision {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		return h.Topic(op, name)
	case kind == kmsg.ConfigResourceTypeGroupConfig:
		return h.Group(op, name)
	case kind == kmsg.ConfigResourceTypeBrokerLogger && op == AlterConfigs: // releases differ in which they require
		return h.Cluster(op | ClusterAction)
	}
	return h.Cluster(op)
}

func (h Hosts) transaction(op Operations, id string) Decision {
	return h.decision(h.barred(kmsg.ACLResourceTypeTransactionalId, id)&op != 0, noTransaction)
}

func (h Hosts) producerID() Decision {
	return h.decision(h.rules != nil && h.rules.BarsProducerID(h.client), noCluster)
}

func (h Hosts) barred(kind kmsg.ACLResourceType, name string) Operations {
	if h.rules == nil {
		return 0
	}
	return h.rules.Barred(h.client, kind, name)
}

func (h Hosts) decision(barred bool, refusal Decision) Decision {
	switch {
	case h.cause != nil:
		return Decision{cause: h.cause}
	case barred:
		return refusal
	}
	return yes
}

// and combines two decisions: yes if both are yes. A no takes precedence over an unknown.
func (d Decision) and(o Decision) Decision {
	if d.yes || !d.No() && o.No() {
		return o
	}
	return d
}
