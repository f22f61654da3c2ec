package node

import (
	"net"
	"net/netip"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/security/allowlist"
	"lockstep/internal/security/hostrules"
)

// forwarding returns which clients broker.forward_clients passes to another node, nil for none. That node does not see their
// addresses, so nobody is forwarded while an ACL names a host.
func forwarding(who string, list *allowlist.List, readCatalog func(func(*fsm.Group))) func(net.Addr) bool {
	var rule allowlist.Rule
	switch who {
	case configs.ForwardLocal:
		rule.Local = true
	case configs.ForwardLoopback:
		rule.Networks = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}
	default:
		return nil
	}

	admits := list.Admits(rule)
	return func(client net.Addr) bool {
		if !admits(client) {
			return false
		}

		byHost := false
		readCatalog(func(g *fsm.Group) {
			for acl, state := range g.Catalog.Access.ACLs {
				byHost = byHost || !state.Deleted && hostrules.NamesHost(acl)
			}
		})
		return !byHost
	}
}
