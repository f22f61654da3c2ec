package rights

import (
	"context"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
)

// Kafka logs a denial for every resource that a request names, but none when it filters a listing. So the probe for a listing
// is a listing of the broker's topics. That says nothing about groups, or about topics that this broker does not hold. Those
// are probed by name, unless the ACLs show that the answer would be no.

// LocalBroker is what the node knows of its broker without a client's connection. A nil function counts as no knowledge, which
// costs only denials in the broker's log.
type LocalBroker struct {
	// Topics returns all topics that the broker had at some time after since, or none if it does not respond. The map is shared
	// and must not be changed. It never grants a right.
	Topics func(ctx context.Context, since time.Time) map[string]bool
	// Authorizer reports whether the broker has Kafka's own authorizer, and whether allow.everyone.if.no.acl.found is set.
	Authorizer func() (standard, mayAllowEveryone bool)
	// NoteDenyByDefault is called when the broker has denied a resource without ACLs, which proves that the setting is false.
	NoteDenyByDefault func()
}

// maxTopicsAge is how old the node's list of topics may be when a listing begins.
const maxTopicsAge = time.Second

// ListedTopics is Topics for names that the node has chosen, to show the client those that it may describe.
func (c Checker) ListedTopics(ctx context.Context, names []string) Topics {
	return c.topicsBy(ctx, names, c.learnListed)
}

func (c Checker) learnListed(ctx context.Context, names []string, allowed map[string]Operations) error {
	now := time.Now()
	if !slices.ContainsFunc(names, func(name string) bool { _, cached := c.topics.get(name, now, c.aclsChanged()); return !cached }) {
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
	}

	err = c.learnTopics(ctx, absent, allowed)
	for _, name := range absent {
		if t := c.topics[name]; !t.asked.Before(now) && t.value.code == kerr.TopicAuthorizationFailed.Code {
			c.noteDenial(ctx, l, kmsg.ACLResourceTypeTopic, name)
		}
	}
	return err
}

// ListedGroups decides which groups a listing shows: all if the client may describe the cluster, and otherwise those that it may
// describe (KafkaApis.handleListGroupsRequest). It fails if any decision is unknown.
func (c Checker) ListedGroups(ctx context.Context, names []string) (Decisions, error) {
	if !c.Authorizes {
		return allYes, nil
	}
	_, cached := c.cluster.get(struct{}{}, time.Now(), c.aclsChanged())
	if cached && c.DescribeCluster(ctx).Yes() {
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
		if !cached {
			c.noteDenial(ctx, l, kmsg.ACLResourceTypeCluster, ClusterName)
		}
		// A super user would have been allowed, unless the node itself has denied its host.
		l.restricted = l.restricted || c.Hosts(ctx).None()
	}
	denied := func(name string) bool { return l.denies(kmsg.ACLResourceTypeGroup, name) }
	ds := c.Groups(ctx, Describe, slices.DeleteFunc(slices.Clone(names), denied))
	for _, name := range names {
		if denied(name) {
			ds.each[name] = noGroup
		} else if ds.Of(name).No() && utf8.ValidString(name) { // the broker is not asked about an invalid name
			c.noteDenial(ctx, l, kmsg.ACLResourceTypeGroup, name)
		}
	}
	return ds, ds.Unknown(names)
}

// listing is what the broker's list of topics reveals about a client.
type listing struct {
	shown  map[string]operations
	hidden map[string]bool // topics that the broker has, and did not show

	rules            *hostrules.Rules // the ACLs when the listing began
	standard         bool             // the ACLs predict the authorizer
	principal        string
	restricted       bool // the client is known not to be a super user
	mayAllowEveryone bool // resources without an ACL may be open to all
}

// denies reports whether the broker is certain to deny DESCRIBE on a resource.
func (l *listing) denies(kind kmsg.ACLResourceType, name string) bool {
	if !l.standard || !l.restricted {
		return false
	}
	expected := l.rules.Expect(l.principal, kind, name)
	return expected == hostrules.Denied || expected == hostrules.NoACL && !l.mayAllowEveryone
}

// noteDenial learns from a denial that the broker has just given. The ACLs are read again, because one may have been added meanwhile.
func (c Checker) noteDenial(ctx context.Context, l *listing, kind kmsg.ACLResourceType, name string) {
	if !l.standard || !l.mayAllowEveryone || l.rules.Expect(l.principal, kind, name) != hostrules.NoACL || c.HostRules(ctx) != l.rules {
		return
	}
	l.mayAllowEveryone = false
	if c.Local.NoteDenyByDefault != nil {
		c.Local.NoteDenyByDefault()
	}
}

// list returns the client's listing, which is cached for Lifetime or until the ACLs change.
func (c Checker) list(ctx context.Context) (*listing, error) {
	now := time.Now()
	rules := c.HostRules(ctx)
	if l, ok := c.listing.get(struct{}{}, now, c.aclsChanged()); ok && l.rules == rules {
		return l, nil
	}

	l := &listing{rules: rules}
	if err := c.addTopics(ctx, l); err != nil {
		return nil, err
	}
	if err := c.addACLs(ctx, l); err != nil {
		return nil, err
	}
	c.listing.put(struct{}{}, l, now)
	return l, nil
}

// addTopics compares the topics that the broker shows to the client with those that it shows to the node.
func (c Checker) addTopics(ctx context.Context, l *listing) error {
	l.shown = make(map[string]operations)
	l.hidden = maps.Clone(c.brokerTopics(ctx, time.Now().Add(-maxTopicsAge)))
	resp, err := c.ask[*kmsg.MetadataResponse](ctx, metadataVersion, &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true})
	if err != nil {
		return err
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
		still := c.brokerTopics(ctx, time.Now())
		maps.DeleteFunc(l.hidden, func(name string, _ bool) bool { return !still[name] })
	}
	l.restricted = l.restricted || len(l.hidden) > 0
	return nil
}

func (c Checker) brokerTopics(ctx context.Context, since time.Time) map[string]bool {
	if c.Local.Topics == nil {
		return nil
	}
	return c.Local.Topics(ctx, since)
}

// addACLs lets a listing predict denials, if the broker's authorizer decides by the ACLs alone.
func (c Checker) addACLs(ctx context.Context, l *listing) (err error) {
	if c.Local.Authorizer != nil {
		l.standard, l.mayAllowEveryone = c.Local.Authorizer()
	}
	if !l.standard {
		return nil
	}
	if l.principal, err = c.Principal(ctx); err != nil {
		return err
	}
	if l.rules == nil {
		return errACLsUnknown
	}
	// Kafka shows only that the setting is present. A hidden topic without an ACL proves that it is false.
	for name := range l.hidden {
		l.mayAllowEveryone = l.mayAllowEveryone && l.rules.Expect(l.principal, kmsg.ACLResourceTypeTopic, name) != hostrules.NoACL
	}
	return nil
}
