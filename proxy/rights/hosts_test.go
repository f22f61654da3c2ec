package rights

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
)

// unprobed is a broker that a decision about hosts never asks.
type unprobed struct{ Broker }

func (unprobed) NoteBroker(error) {}

func TestRelayedClientMayBeAtADeniedHost(t *testing.T) {
	acl := func(permission kmsg.ACLPermissionType, host string) kafkawire.ACL {
		return kafkawire.ACL{Resource: int8(kmsg.ACLResourceTypeTopic), Name: "payroll", Pattern: int8(kmsg.ACLResourcePatternTypeLiteral),
			Principal: "User:alice", Host: host, Operation: int8(kmsg.ACLOperationAll), Permission: int8(permission)}
	}
	rules := hostrules.New([]kafkawire.ACL{acl(kmsg.ACLPermissionTypeAllow, "*"), acl(kmsg.ACLPermissionTypeDeny, "192.0.2.50")})
	hosts := func(principal string, relayed bool, lookup error) Hosts {
		client := &Client{Addr: netip.MustParseAddr("192.0.2.9"), principal: &principal,
			HostRules: func(context.Context) *hostrules.Rules { return rules },
			IsRelay:   func(context.Context, netip.Addr) (bool, error) { return relayed, lookup }}
		return Checker{Client: client, Broker: unprobed{}, Authorizes: true}.Hosts(t.Context())
	}

	alice := hosts("User:alice", true, nil)
	if !alice.Topic(Read, "payroll").No() || !alice.Topic(Write, "payroll").No() {
		t.Error("the relay passes a DENY")
	}
	if !alice.Topic(Describe, "payroll").Yes() || !alice.producerID().Yes() {
		t.Error("a client cannot bootstrap through the relay")
	}
	if !alice.Topic(Read, "orders").Yes() || !hosts("User:bob", true, nil).Topic(Read, "payroll").Yes() {
		t.Error("the DENY applies to another topic or user")
	}
	if !hosts("User:alice", false, nil).Topic(Read, "payroll").Yes() {
		t.Error("a direct client at another host is denied")
	}
	if d := hosts("User:alice", false, errors.New("no DNS")).Topic(Read, "payroll"); d.Yes() || d.No() {
		t.Error("a failed lookup decides")
	}
}
