package doctor

import (
	"context"
	"net/netip"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/whereis"
)

func TestOwnName(t *testing.T) {
	find := func(resolved, listen string) []Finding {
		m := &whereis.Machine{
			Addresses: func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil },
			Lookup: func(context.Context, string) ([]netip.Addr, error) {
				return []netip.Addr{netip.MustParseAddr(resolved)}, nil
			},
		}
		var cfg configs.Config
		cfg.Node.ID, cfg.Raft.Listen = 2, listen+":7400"
		cfg.Raft.Peers = []configs.Peer{{ID: 1, Address: "192.0.2.1:7400"}, {ID: 2, Address: "two.example:7400"}, {ID: 3, Address: "192.0.2.3:7400"}}
		return runChecks(t.Context(), []Check{ownNameCheck(m, cfg)})
	}
	has(t, find("127.0.1.1", "two.example"), Error, "two.example (127.0.1.1) is a loopback address")
	has(t, find("127.0.1.1", "0.0.0.0"), Warning, "is a loopback address")
	has(t, find("192.0.2.2", "0.0.0.0"), Warning, "this machine is 192.0.2.1 of node 1")
	if found := find("192.0.2.1", "two.example"); len(found) > 0 {
		t.Errorf("on its own machine: %+v", found)
	}
}
