package whereis

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"lockstep/configs"
)

// machine has the address 192.0.2.2, and resolves names as in "a=ADDRESS,ADDRESS b=ADDRESS".
func machine(names string) *Machine {
	return &Machine{
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr("192.0.2.2")}, nil },
		Lookup: func(_ context.Context, host string) (all []netip.Addr, _ error) {
			for entry := range strings.FieldsSeq(names) {
				if addrs, ok := strings.CutPrefix(entry, host+"="); ok {
					for addr := range strings.SplitSeq(addrs, ",") {
						all = append(all, netip.MustParseAddr(addr))
					}
					return all, nil
				}
			}
			return nil, errors.New("no such host")
		},
	}
}

func TestFind(t *testing.T) {
	for _, tt := range []struct {
		peers, names, listen string
		place                Place
		instead              int32
		hidden               string
	}{
		{"a b", "a=192.0.2.2 b=192.0.2.3", "a", Here, 0, "[]"},
		{"a b", "a=2001:db8::1,::ffff:192.0.2.2", "a", Here, 0, "[]"},
		{"a b", "a=192.0.2.2 b=192.0.2.2", "a", Here, 0, "[]"},
		{"a b", "a=192.0.2.1 b=192.0.2.2", "a", Elsewhere, 2, "[]"},
		{"a b", "b=127.0.1.1", "a", Unknown, 2, "[]"},
		{"192.0.2.1 192.0.2.2", "", "0.0.0.0", Elsewhere, 2, "[]"},
		{"192.0.2.1 127.0.0.1", "", "0.0.0.0", Elsewhere, 0, "[]"},
		{"127.0.0.5 127.0.0.6", "", "127.0.0.5", Here, 0, "[]"},
		{"a b", "a=127.0.1.1 b=192.0.2.3", "0.0.0.0", Loopback, 0, "[]"},
		{"a b", "a=2001:db8::1,127.0.1.1,192.0.2.2 b=192.0.2.3", "a", Loopback, 0, "[listeners raft.listen]"},
		{"a b", "a=127.0.0.2 b=127.0.0.3", "a", Loopback, 0, "[]"},
	} {
		cfg := configs.Config{Listeners: []configs.Listener{{Host: tt.listen}}}
		cfg.Node.ID, cfg.Raft.Listen = 1, tt.listen+":7400"
		for i, host := range strings.Fields(tt.peers) {
			cfg.Raft.Peers = append(cfg.Raft.Peers, configs.Peer{ID: int32(i + 1), Address: host + ":7400"})
		}
		if r := machine(tt.names).Find(t.Context(), cfg); r.Own.Place != tt.place || r.ActualNode != tt.instead || fmt.Sprint(r.LoopbackSettings) != tt.hidden {
			t.Errorf("%+v: %+v", tt, r)
		}
	}
}

func TestThisMachineHasItsAddresses(t *testing.T) {
	if own, err := This().Addresses(); !slices.Contains(own, netip.MustParseAddr("127.0.0.1")) {
		t.Errorf("%v, %v", own, err)
	}
}
