package node

import (
	"net"
	"testing"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/fsm/access"
	"lockstep/internal/security/allowlist"
	"lockstep/kafkawire"
)

func TestForwardingHidesNoAddressThatCounts(t *testing.T) {
	rules := access.New()
	rules.ACLs[kafkawire.ACL{Host: "*"}] = access.Rule{}
	rules.ACLs[kafkawire.ACL{Host: "192.0.2.9"}] = access.Rule{Deleted: true}
	read := func(fn func(*fsm.Group)) { fn(&fsm.Group{Catalog: &fsm.Catalog{Access: rules}}) }
	forwards := forwarding(configs.ForwardLoopback, allowlist.New(allowlist.Config{}), read)

	local := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	if !forwards(local) || forwards(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}) {
		t.Error("not just the clients on loopback are forwarded")
	}

	rules.ACLs[kafkawire.ACL{Host: "127.0.0.1"}] = access.Rule{}
	if forwards(local) {
		t.Error("a client escapes the ACL of its host")
	}
}
