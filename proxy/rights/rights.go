package rights

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/proxy"
	"lockstep/proxy/upstream"
)

// Operations are bits of Kafka's authorized operations.
type Operations = int32

// The operations.
const (
	Read            Operations = 1 << 3
	Write           Operations = 1 << 4
	Create          Operations = 1 << 5
	Delete          Operations = 1 << 6
	Alter           Operations = 1 << 7
	Describe        Operations = 1 << 8
	ClusterAction   Operations = 1 << 9
	DescribeConfigs Operations = 1 << 10
	AlterConfigs    Operations = 1 << 11
	IdempotentWrite Operations = 1 << 12

	// NoOperations is Kafka's value in a response for which authorized operations were not requested.
	NoOperations Operations = -1 << 31

	// AllOfTopic and AllOfCluster are what Kafka returns without an authorizer (AclEntry.supportedOperations).
	AllOfTopic   = Read | Write | Create | Delete | Alter | Describe | DescribeConfigs | AlterConfigs
	AllOfCluster = Create | Alter | Describe | ClusterAction | DescribeConfigs | AlterConfigs | IdempotentWrite
)

// Broker is the client's own connection to the broker.
type Broker interface {
	// Probe sends a request that has its version, and returns the response.
	Probe(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
	// NoteBroker is told why a probe has no response.
	NoteBroker(err error)
}

// Client is a client's connection, with the cached results of its probes. The connection's reader owns it.
type Client struct {
	Addr netip.Addr
	// IsRelay, if not nil, reports whether connections from an address may come through lockstep relay.
	IsRelay func(context.Context, netip.Addr) (bool, error)

	// HostRules returns the broker's ACLs, nil if the node does not know them before ctx ends.
	HostRules func(ctx context.Context) *hostrules.Rules
	// ACLsChanged, if not nil, returns when the node last changed its broker's ACLs.
	ACLsChanged func() time.Time
	// Offered reports whether the broker has an API.
	Offered func(kmsg.Key) bool
	// Local describes the local broker for listings.
	Local LocalBroker

	memory
}

// Checker checks the permissions of one request.
type Checker struct {
	*Client
	Broker Broker
	// Denials, if not nil, collects the denials that the client is told of.
	Denials *Denials

	// Authorizes says that the broker may have an authorizer. Without one, every client may do
	// everything.
	Authorizes bool
}

// A Decision is yes, no or unknown. The zero value is unknown.
type Decision struct {
	yes     bool
	refusal *proxy.KafkaError
	cause   error
	subject *subject // what was refused; nil if it is not logged
}

var yes = Decision{yes: true}

// The node's own authorization errors, with Kafka's messages.
var (
	noTopic       = Decision{refusal: proxy.ReadError(kerr.TopicAuthorizationFailed.Code, nil)}
	noGroup       = Decision{refusal: proxy.ReadError(kerr.GroupAuthorizationFailed.Code, nil)}
	noCluster     = Decision{refusal: proxy.ReadError(kerr.ClusterAuthorizationFailed.Code, nil)}
	noTransaction = Decision{refusal: proxy.ReadError(kerr.TransactionalIDAuthorizationFailed.Code, nil)}
)

// errNotInResponse is the cause when the broker's response lacks what it was asked about.
var errNotInResponse = fmt.Errorf("%w: it does not report the client's permissions", upstream.ErrGarbage)

// ErrPermissionsUnknown is a client's error when the authorization probe fails. Another node's broker may be available.
var ErrPermissionsUnknown = &proxy.KafkaError{Code: kerr.NotController.Code, Message: "this node's broker is unavailable to authorize this request; try another node"}

// Yes reports whether the client has the permission.
func (d Decision) Yes() bool { return d.yes }

// No reports whether the client is known to lack the permission.
func (d Decision) No() bool { return d.refusal != nil }

// Unknown returns why the decision is neither yes nor no, or nil.
func (d Decision) Unknown() error {
	if d.yes || d.refusal != nil || d.cause != nil {
		return d.cause
	}
	return errNotInResponse
}

// Code returns 0 for yes, Kafka's authorization error for no, and unsure for unknown. Callers must prefer it to any other error,
// which could reveal whether a resource exists. A no is logged, so code that only filters a list must use Yes or No.
func (d Decision) Code(unsure *kerr.Error) int16 {
	switch {
	case d.yes:
		return 0
	case d.No():
		return d.Problem().Code
	}
	return unsure.Code
}

// Problem is Code with a message, and with ErrPermissionsUnknown for unknown.
func (d Decision) Problem() *proxy.KafkaError {
	if d.yes || d.No() {
		d.subject.record()
		return d.refusal
	}
	return ErrPermissionsUnknown
}

// Decisions are about several names. A name that was not asked about is unknown.
type Decisions struct {
	each map[string]Decision
	rest Decision
}

// about names the operation and the resource of every no.
func (ds Decisions) about(log *Denials, op Operations, kind kmsg.ACLResourceType) Decisions {
	for name, d := range ds.each {
		ds.each[name] = d.about(log, op, kind, name)
	}
	return ds
}

var allYes = Decisions{rest: yes}

// Of returns the decision about a name.
func (ds Decisions) Of(name string) Decision {
	if v, ok := ds.each[name]; ok {
		return v
	}
	return ds.rest
}

// Unknown returns why the decision about one of the names is unknown, or nil.
func (ds Decisions) Unknown(names []string) error {
	for _, name := range names {
		if err := ds.Of(name).Unknown(); err != nil {
			return err
		}
	}
	return nil
}

// IsRefusal reports whether an error code is an authorization error.
func IsRefusal(code int16) bool {
	return has(code, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed)
}

func has(code int16, codes ...*kerr.Error) bool {
	return slices.ContainsFunc(codes, func(e *kerr.Error) bool { return e.Code == code })
}

// read turns the code of a response into a decision. granted are the errors that Kafka gives only after authorization
// has passed.
func (c Checker) read(code int16, message *string, granted []*kerr.Error) Decision {
	switch {
	case code == 0 || has(code, granted...):
		return yes
	case IsRefusal(code):
		return Decision{refusal: proxy.ReadError(code, message)}
	}
	return c.unknown(unclear(code))
}

// unclear returns the cause for an error code that neither grants nor denies, such as UNKNOWN_SERVER_ERROR (the authorizer threw)
// or ILLEGAL_SASL_STATE (the login is not finished).
func unclear(code int16) error {
	if code == 0 {
		return errNotInResponse
	}
	return fmt.Errorf("%w: error code %d while checking the client's permissions", upstream.ErrGarbage, code)
}

func (c Checker) unknown(cause error) Decision {
	c.Broker.NoteBroker(cause)
	return Decision{cause: cause}
}

// ask sends a probe. The response of a broker with outdated ACLs is neither used nor cached.
func (c Checker) ask[T kmsg.Response](ctx context.Context, version int16, req kmsg.Request) (T, error) {
	outdated := c.Ready(ctx)
	resp, err := c.askWithoutACLCheck[T](ctx, version, req) // if the broker is down, that is the cause
	return resp, cmp.Or(err, outdated)
}

// askWithoutACLCheck is for probes whose response depends on no ACL.
func (c Checker) askWithoutACLCheck[T kmsg.Response](ctx context.Context, version int16, req kmsg.Request) (T, error) {
	req.SetVersion(version)
	got, err := c.Broker.Probe(ctx, req)
	resp, ok := got.(T)
	if err == nil && !ok {
		err = errNotInResponse
	}
	return resp, err
}

const (
	// Lifetime is the longest time for which a connection caches a probe's result. A change that the node does not know of, such
	// as one in a policy server, takes effect within that time.
	Lifetime = 5 * time.Second

	maxRemembered = 4096 // results of each kind
	maxNameBytes  = 255  // of a name that is remembered
)

// memory caches the results of a client's probes.
type memory struct {
	topics       ttlCache[string, operations]
	groups       ttlCache[groupPermission, struct{}]   // permissions that the client has
	transactions ttlCache[[sha256.Size]byte, struct{}] // ids on which it has WRITE
	cluster      ttlCache[struct{}, Operations]
	listing      ttlCache[struct{}, *listing]
	principal    *string // nil until the broker was asked
	relayed      *bool   // nil until IsRelay was asked
}

// Forget clears the cache. It is called when the client's principal may have changed.
func (c *Client) Forget() { c.memory = memory{} }

type ttlCache[K comparable, V any] map[K]timed[V]

type timed[V any] struct {
	value V
	asked time.Time
}

func (c *Client) aclsChanged() time.Time {
	if c.ACLsChanged == nil {
		return time.Time{}
	}
	return c.ACLsChanged()
}

// get returns no result from before the ACLs changed. A broker may apply a change after it has confirmed it, so a later result
// is kept only for as long as the ACLs had been unchanged when it was asked for.
func (c ttlCache[K, V]) get(k K, now, aclsChanged time.Time) (V, bool) {
	t, ok := c[k]
	return t.value, ok && now.Sub(t.asked) < min(Lifetime, t.asked.Sub(aclsChanged))
}

func (c *ttlCache[K, V]) put(k K, v V, asked time.Time) {
	if _, known := (*c)[k]; *c == nil || !known && len(*c) >= maxRemembered {
		*c = make(ttlCache[K, V])
	}
	(*c)[k] = timed[V]{v, asked}
}
