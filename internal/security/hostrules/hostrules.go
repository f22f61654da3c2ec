// Package hostrules evaluates the ACLs that name a host. A broker sees every client at its node's address, so it applies
// these ACLs to all clients or to none. The rules here can only deny what the broker allows:
//
//   - A DENY applies to the clients at its host, as in Kafka.
//   - An ALLOW for another host may be why the broker allows a request, because the address at
//     which the broker sees the node is not known. The request then needs an ALLOW that does
//     apply to the client and covers the same.
//
// No broker reveals its super users, so the rules bind them too.
package hostrules

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

const (
	anyHost      = "*"
	anyName      = "*"
	anyPrincipal = "User:*"
)

// Client is the sender of a request.
type Client struct {
	Addr      netip.Addr
	Principal string // such as User:alice; empty if unknown, which matches every principal
	Relayed   bool   // Addr is the relay's, so the client may be at any host
}

// Rules are a broker's ACLs. They are immutable. The zero value has none that names a host.
type Rules struct {
	byResource map[resource][]rule
	prefixes   []int // the lengths of prefixed names, ascending
	writers    []rule

	all func() *Rules // has every ACL; it is built at its first use, and nil if the ACLs were not read
}

type resource struct {
	kind     kmsg.ACLResourceType
	name     string
	prefixed bool
}

type rule struct {
	resource
	principal string
	host      string
	denies    netip.Prefix // the hosts of a DENY; not valid if its host is no address
	allow     bool
	ops       int32 // as bits of Kafka's authorized operations
}

// NamesHost reports whether an ACL is for some hosts only.
func NamesHost(acl kafkawire.ACL) bool { return acl.Host != anyHost }

// New returns the rules of a broker that has these ACLs.
func New(acls []kafkawire.ACL) *Rules {
	r := new(Rules)
	if slices.ContainsFunc(acls, NamesHost) {
		// The broker applies any other DENY to every client, or it matches none.
		r = index(acls, func(u rule) bool { return u.allow || u.denies.IsValid() })
	}
	r.all = indexAtFirstUse(func() []kafkawire.ACL { return acls })
	return r
}

// NewWithoutHosts is New for ACLs of which none names a host. Any goroutine may call list later, if Expect needs the ACLs.
func NewWithoutHosts(list func() []kafkawire.ACL) *Rules { return &Rules{all: indexAtFirstUse(list)} }

func indexAtFirstUse(list func() []kafkawire.ACL) func() *Rules {
	return sync.OnceValue(func() *Rules { return index(list(), func(rule) bool { return true }) })
}

func index(acls []kafkawire.ACL, keep func(rule) bool) *Rules {
	r := &Rules{byResource: make(map[resource][]rule)}
	for _, acl := range acls {
		u := newRule(acl)
		if !keep(u) {
			continue
		}
		r.byResource[u.resource] = append(r.byResource[u.resource], u)
		if u.prefixed {
			r.prefixes = append(r.prefixes, len(u.name))
		}
		if u.allow && u.ops&producing(u.kind) != 0 {
			r.writers = append(r.writers, u)
		}
	}
	slices.Sort(r.prefixes)
	r.prefixes = slices.Compact(r.prefixes)
	return r
}

func newRule(acl kafkawire.ACL) rule {
	u := rule{principal: acl.Principal, host: acl.Host, denies: hostsOf(acl.Host), allow: acl.Permission == int8(kmsg.ACLPermissionTypeAllow),
		resource: resource{kmsg.ACLResourceType(acl.Resource), acl.Name, acl.Pattern == int8(kmsg.ACLResourcePatternTypePrefixed)}}
	op := kmsg.ACLOperation(acl.Operation)
	u.ops = bit(op)
	switch { // StandardAuthorizerData.findResult
	case op == kmsg.ACLOperationAll:
		u.ops = -1
	case !u.allow:
	case op == kmsg.ACLOperationRead, op == kmsg.ACLOperationWrite, op == kmsg.ACLOperationDelete, op == kmsg.ACLOperationAlter:
		u.ops |= bit(kmsg.ACLOperationDescribe)
	case op == kmsg.ACLOperationAlterConfigs:
		u.ops |= bit(kmsg.ACLOperationDescribeConfigs)
	}
	return u
}

func bit(op kmsg.ACLOperation) int32 { return 1 << (uint8(op) & 31) }

// hostsOf reads an address or a network, in any notation: a DENY that matches too much is safe.
func hostsOf(host string) netip.Prefix {
	if addr, err := netip.ParseAddr(host); err == nil {
		addr = plain(addr)
		return netip.PrefixFrom(addr, addr.BitLen())
	}
	network, _ := netip.ParsePrefix(host) // not valid if it is a name
	return network
}

func plain(addr netip.Addr) netip.Addr { return addr.Unmap().WithZone("") }

// javaText writes an address as InetAddress.getHostAddress does. Kafka compares hosts as text.
func javaText(addr netip.Addr) string {
	if !addr.Is6() {
		return addr.String()
	}
	b := addr.As16()
	groups := make([]string, 8)
	for i := range groups {
		groups[i] = fmt.Sprintf("%x", int(b[2*i])<<8|int(b[2*i+1]))
	}
	return strings.Join(groups, ":")
}

// None reports whether no ACL names a host.
func (r *Rules) None() bool { return r.byResource == nil }

// Barred returns the operations on a resource that are denied even if the broker allows them, as bits of Kafka's
// authorized operations. A relayed client may only do what it may do from every host, except DESCRIBE: it needs that to
// bootstrap, and then connects to the advertised addresses.
func (r *Rules) Barred(c Client, kind kmsg.ACLResourceType, name string) int32 {
	barred := r.barredAtAddr(c, kind, name)
	if c.Relayed {
		barred |= r.barredAtAddr(Client{Principal: c.Principal}, kind, name) &^ bit(kmsg.ACLOperationDescribe)
	}
	return barred
}

// barredAtAddr takes an address that is not valid for any host.
func (r *Rules) barredAtAddr(c Client, kind kmsg.ACLResourceType, name string) (barred int32) {
	addr := plain(c.Addr)
	host := javaText(addr)
	var elsewhere []*rule
	granted := make(map[string]int32) // by principal
	r.each(kind, name, func(u *rule) {
		switch {
		case !c.mayBe(u.principal):
		case !u.allow:
			if !addr.IsValid() || u.denies.Contains(addr) {
				barred |= u.ops
			}
		case u.host == anyHost || u.host == host:
			granted[u.principal] |= u.ops
		default:
			elsewhere = append(elsewhere, u)
		}
	})
	for _, u := range elsewhere {
		barred |= u.ops &^ (granted[u.principal] | granted[c.Principal] | granted[anyPrincipal])
	}
	return barred
}

func (c Client) mayBe(principal string) bool {
	return c.Principal == "" || principal == c.Principal || principal == anyPrincipal
}

// Expect predicts what Kafka's own authorizer says when a principal that is no super user asks to describe a resource. The
// prediction never grants anything. It only spares the broker a question whose answer is no.
func (r *Rules) Expect(principal string, kind kmsg.ACLResourceType, name string) Expectation {
	if r.all == nil || principal == "" {
		return MayBeAllowed
	}
	var found, allowed, denied bool
	r.all().each(kind, name, func(u *rule) {
		found = true
		if u.ops&bit(kmsg.ACLOperationDescribe) != 0 && (u.principal == principal || u.principal == anyPrincipal) {
			allowed = allowed || u.allow
			denied = denied || !u.allow && u.host == anyHost
		}
	})
	switch {
	case !found:
		return NoACL
	case allowed && !denied:
		return MayBeAllowed
	}
	return Denied
}

// An Expectation is the result of Expect.
type Expectation int

// The expectations.
const (
	MayBeAllowed Expectation = iota
	NoACL                    // allow.everyone.if.no.acl.found decides
	Denied
)

// each calls f for the rules that apply to a resource.
func (r *Rules) each(kind kmsg.ACLResourceType, name string, f func(*rule)) {
	visit := func(res resource) {
		rules := r.byResource[res]
		for i := range rules {
			f(&rules[i])
		}
	}
	visit(resource{kind, name, false})
	visit(resource{kind, anyName, false})
	for _, n := range r.prefixes {
		if n > len(name) {
			return
		}
		visit(resource{kind, name[:n], true})
	}
}

// producing returns the operation on a resource type that permits InitProducerId.
func producing(kind kmsg.ACLResourceType) int32 {
	switch kind {
	case kmsg.ACLResourceTypeTopic:
		return bit(kmsg.ACLOperationWrite)
	case kmsg.ACLResourceTypeCluster:
		return bit(kmsg.ACLOperationIdempotentWrite)
	}
	return 0
}

// BarsProducerID reports whether a producer id is denied even if the broker allows it. It needs IDEMPOTENT_WRITE on the
// cluster, or WRITE on any topic. Clients may ask while they bootstrap, and an id writes nothing, so the relay makes no difference.
func (r *Rules) BarsProducerID(c Client) bool {
	granted := false
	for _, u := range r.writers {
		if c.mayBe(u.principal) {
			if r.barredAtAddr(c, u.kind, u.name)&producing(u.kind) == 0 {
				return false
			}
			granted = true
		}
	}
	// Without any grant the client is a super user, or the broker allows what has no ACL.
	return granted || r.barredAtAddr(c, kmsg.ACLResourceTypeTopic, anyName)&bit(kmsg.ACLOperationWrite) != 0
}

// Problem returns why a host ACL cannot be enforced behind a node, or "".
func Problem(acl kafkawire.ACL) string {
	const why = "the broker sees every client at its node's address"
	hosts := hostsOf(acl.Host)
	switch {
	case !NamesHost(acl):
	case acl.Permission == int8(kmsg.ACLPermissionTypeAllow):
		return "an ACL that allows one host cannot be enforced: " + why + ". Allow host * (--allow-host '*'), " +
			"and keep other hosts out with --deny-host, a firewall, or a principal that only this host has"
	case hosts.Contains(netip.AddrFrom4([4]byte{127, 0, 0, 1})), hosts.Contains(netip.IPv6Loopback()):
		return "an ACL that denies the loopback address would deny every host: " + why + ". Deny host *, or another address"
	}
	return ""
}
