package hostrules

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

const (
	topic       = kmsg.ACLResourceTypeTopic
	read, write = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
	describe    = kmsg.ACLOperationDescribe
	allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
)

// acl is on a topic. A name that ends with a dash is a prefix.
func acl(permission kmsg.ACLPermissionType, principal, host string, op kmsg.ACLOperation, name string) kafkawire.ACL {
	pattern := kmsg.ACLResourcePatternTypeLiteral
	if strings.HasSuffix(name, "-") {
		pattern = kmsg.ACLResourcePatternTypePrefixed
	}
	return kafkawire.ACL{Resource: int8(topic), Name: name, Pattern: int8(pattern), Principal: principal, Host: host, Operation: int8(op), Permission: int8(permission)}
}

// kafkaAllows is Kafka's standard authorizer for a client that it sees at host.
func kafkaAllows(acls []kafkawire.ACL, principal, host string, op kmsg.ACLOperation, name string, unlessACL bool) bool {
	allowed, any := false, false
	for _, a := range acls {
		if a.Name != name && a.Name != "*" && !(strings.HasSuffix(a.Name, "-") && strings.HasPrefix(name, a.Name)) {
			continue
		}
		if any = true; a.Principal != principal && a.Principal != "User:*" || a.Host != host && a.Host != "*" {
			continue
		}
		of := kmsg.ACLOperation(a.Operation)
		same := of == op || of == kmsg.ACLOperationAll
		if same && a.Permission == int8(deny) {
			return false
		}
		allowed = allowed || a.Permission == int8(allow) && (same || op == describe)
	}
	return allowed || unlessACL && !any
}

// Whatever the ACLs are, and wherever the broker sees the node, no client gets what Kafka refuses
// it. With the ACLs that a node accepts, a client of a known name gets all that Kafka allows.
func TestNeverAWrongYes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 7))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	barred := 0
	for range 30_000 {
		var acls []kafkawire.ACL
		for range 1 + rng.IntN(5) {
			acls = append(acls, acl([]kmsg.ACLPermissionType{allow, allow, deny}[rng.IntN(3)], pick("User:a", "User:b", "User:*"),
				pick("*", "*", "10.0.0.1", "10.0.0.2", "127.0.0.1", "172.17.0.1"),
				[]kmsg.ACLOperation{read, write, describe, kmsg.ACLOperationAll}[rng.IntN(4)], pick("t-1", "t-", "*", "u")))
		}
		rules, node, unlessACL := New(acls), pick("127.0.0.1", "172.17.0.1"), rng.IntN(2) == 0
		c := Client{Addr: netip.MustParseAddr(pick("10.0.0.1", "127.0.0.1")), Principal: pick("User:a", "")}
		accepted := !slices.ContainsFunc(acls, func(a kafkawire.ACL) bool { return Problem(a) != "" })
		for _, op := range []kmsg.ACLOperation{read, write, describe} {
			broker := kafkaAllows(acls, "User:a", node, op, "t-1", unlessACL)
			got := broker && rules.Barred(c, topic, "t-1")&bit(op) == 0
			want := kafkaAllows(acls, "User:a", c.Addr.String(), op, "t-1", unlessACL)
			if got && !want || want && !got && accepted && c.Principal != "" && node == "127.0.0.1" {
				t.Fatalf("%+v may %s through a node at %s: %t, at Kafka: %t\n%v", c, op, node, got, want, acls)
			}
			if broker && !got {
				barred++
			}
		}
	}
	if barred < 1000 {
		t.Errorf("only %d of the broker's permissions were barred", barred)
	}
}

func TestAddressesInEveryNotation(t *testing.T) {
	for _, c := range []struct {
		host, client string
		denied       bool
	}{
		{"2001:db8:0:0:0:0:0:1", "2001:db8::1", true},
		{"2001:db8::1", "2001:db8::1%eth0", true},
		{"10.0.0.1", "::ffff:10.0.0.1", true},
		{"10.0.0.0/8", "10.1.2.3", true},
		{"10.0.0.1", "10.0.0.10", false},
		{"db.example", "10.0.0.1", false},
	} {
		rules := New([]kafkawire.ACL{acl(deny, "User:a", c.host, read, "t")})
		if got := rules.Barred(Client{Addr: netip.MustParseAddr(c.client), Principal: "User:a"}, topic, "t") != 0; got != c.denied {
			t.Errorf("%+v: denied %t", c, got)
		}
	}
	// Kafka never matches the short form, so it grants nothing.
	for host, counts := range map[string]bool{"2001:db8:0:0:0:0:0:1": true, "2001:db8::1": false} {
		rules := New([]kafkawire.ACL{acl(allow, "User:a", "127.0.0.1", read, "t"), acl(allow, "User:a", host, read, "t")})
		if got := rules.Barred(Client{Addr: netip.MustParseAddr("2001:db8::1"), Principal: "User:a"}, topic, "t") == 0; got != counts {
			t.Errorf("an ALLOW for %s counts: %t", host, got)
		}
	}
}

func TestProducerIDs(t *testing.T) {
	const here = "10.0.0.1"
	for name, c := range map[string]struct {
		acls   []kafkawire.ACL
		barred bool
	}{
		"its only topic is denied":      {[]kafkawire.ACL{acl(allow, "User:a", "*", write, "t"), acl(deny, "User:a", here, write, "t")}, true},
		"one of its topics is denied":   {[]kafkawire.ACL{acl(allow, "User:a", "*", write, "*"), acl(deny, "User:a", here, write, "t")}, false},
		"allowed at the node alone":     {[]kafkawire.ACL{acl(allow, "User:a", "127.0.0.1", write, "t")}, true},
		"no grant, one topic denied":    {[]kafkawire.ACL{acl(deny, "User:*", here, write, "t")}, false},
		"no grant, every topic denied":  {[]kafkawire.ACL{acl(deny, "User:*", here, write, "*")}, true},
		"somebody else is denied there": {[]kafkawire.ACL{acl(allow, "User:*", "*", write, "t"), acl(deny, "User:b", here, write, "*")}, false},
	} {
		if got := New(c.acls).BarsProducerID(Client{Addr: netip.MustParseAddr(here), Principal: "User:a"}); got != c.barred {
			t.Errorf("%s: barred %t", name, got)
		}
	}
}
