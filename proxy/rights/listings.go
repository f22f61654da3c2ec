package rights

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
)

// Kafka logs a denial for every resource that a request names, but none when it filters a listing. So the probe for a listing
// is a listing of the broker's topics. That says nothing about groups, or about topics that this broker does not hold. Those
// are probed by name, unless the ACLs show that the answer would be no.

// LocalBroker is what the node knows of its broker without a client's connection. A nil function counts as no knowledge, which
// costs only denials in the broker's log.
type LocalBroker struct {
	// Topics returns the names of all topics on the broker, or none if the broker does not respond.
	Topics func(context.Context) map[string]bool
	// Authorizer reports whether the broker has Kafka's own authorizer, and whether allow.everyone.if.no.acl.found is set.
	Authorizer func() (standard, mayAllowEveryone bool)
}

// ListedTopics is Topics for names that the node has chosen, to show the client those that it may describe.
func (c Checker) ListedTopics(ctx context.Context, names []string) Topics {
	return c.topicsBy(ctx, names, c.learnListed)
}

func (c Checker) learnListed(ctx context.Context, names []string, allowed map[string]Operations) error {
	now := time.Now()
	if !slices.ContainsFunc(names, func(name string) bool { _, cached := c.topics.get(name, now); return !cached }) {
		return c.learnTopics(ctx, names, allowed)
	}
	l, err := c.list(ctx)
	if err != nil {
		return err
	}
	var absent []string
	for _, name := range names {
		o, shown := l.shown[name]
		if !shown && !l.hidden[name] && !l.denies(kmsg.ACLResourceTypeTopic, name) {
			absent = append(absent, name)
			continue
		}
		allowed[name] = o.allowed
		if shown { // only the broker's own words are cached, because other requests rely on the cache
			c.topics.put(name, o, now)
		}
	}
	return c.learnTopics(ctx, absent, allowed)
}

// ListedGroups decides which groups a listing shows: all if the client may describe the cluster, and otherwise those that it may
// describe (KafkaApis.handleListGroupsRequest). It fails if any decision is unknown.
func (c Checker) ListedGroups(ctx context.Context, names []string) (Decisions, error) {
	if !c.Authorizes {
		return allYes, nil
	}
	l, err := c.list(ctx)
	if err != nil {
		return Decisions{}, c.unknown(err).cause
	}
	if !l.denies(kmsg.ACLResourceTypeCluster, ClusterName) {
		if all := c.DescribeCluster(ctx); !all.No() {
			return Decisions{rest: all}, all.Unknown()
		}
		// A super user would have been allowed, unless the node itself has denied its host.
		l.restricted = l.restricted || c.Hosts(ctx).None()
	}
	denied := func(name string) bool { return l.denies(kmsg.ACLResourceTypeGroup, name) }
	ds := c.Groups(ctx, Describe, slices.DeleteFunc(slices.Clone(names), denied))
	for _, name := range names {
		if denied(name) {
			ds.each[name] = noGroup
		}
	}
	return ds, ds.Unknown(names)
}

// listing is what the broker's list of topics reveals about a client.
type listing struct {
	shown  map[string]operations
	hidden map[string]bool // topics that the broker has, and did not show

	rules            *hostrules.Rules // nil if the ACLs do not predict the authorizer
	principal        string
	restricted       bool // the client is known not to be a super user
	mayAllowEveryone bool // resources without an ACL may be open to all
}

// denies reports whether the broker is certain to deny DESCRIBE on a resource.
func (l *listing) denies(kind kmsg.ACLResourceType, name string) bool {
	if l.rules == nil || !l.restricted {
		return false
	}
	expected := l.rules.Expect(l.principal, kind, name)
	return expected == hostrules.Denied || expected == hostrules.NoACL && !l.mayAllowEveryone
}

func (c Checker) list(ctx context.Context) (*listing, error) {
	l := &listing{shown: make(map[string]operations), hidden: c.brokerTopics(ctx)}
	resp, err := ask[*kmsg.MetadataResponse](ctx, c, metadataVersion, &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true})
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		delete(l.hidden, *t.Topic)
		if o := readOperations(&t); o.known() {
			l.shown[*t.Topic] = o
			l.restricted = l.restricted || o.allowed&AllOfTopic != AllOfTopic
		}
	}
	if len(l.hidden) > 0 { // a topic that was deleted meanwhile is missing for every client
		still := c.brokerTopics(ctx)
		maps.DeleteFunc(l.hidden, func(name string, _ bool) bool { return !still[name] })
	}
	l.restricted = l.restricted || len(l.hidden) > 0
	return l, c.addACLs(ctx, l)
}

func (c Checker) brokerTopics(ctx context.Context) map[string]bool {
	if c.Local.Topics == nil {
		return nil
	}
	return c.Local.Topics(ctx)
}

// addACLs lets a listing predict denials, if the broker's authorizer decides by the ACLs alone.
func (c Checker) addACLs(ctx context.Context, l *listing) (err error) {
	standard := false
	if c.Local.Authorizer != nil {
		standard, l.mayAllowEveryone = c.Local.Authorizer()
	}
	if !standard {
		return nil
	}
	if l.principal, err = c.Principal(ctx); err != nil {
		return err
	}
	if l.rules = c.HostRules(ctx); l.rules == nil {
		return errACLsUnknown
	}
	// Kafka shows only that the setting is present. A hidden topic without an ACL proves that it is false.
	for name := range l.hidden {
		l.mayAllowEveryone = l.mayAllowEveryone && l.rules.Expect(l.principal, kmsg.ACLResourceTypeTopic, name) != hostrules.NoACL
	}
	return nil
}
