package node

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
)

func TestProxyKnowsTheLargestBatch(t *testing.T) {
	for set, want := range map[string]int{"raft.max_entry_bytes=12MiB": 12 << 20, "limits.max_frame_bytes=4MiB": 4<<20 - 4<<10} {
		cfg, err := configs.Read("", []string{set}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := proxyConfig(cfg, hclog.NewNullLogger(), nil, new(localBroker)).Topics.LargestBatch; got != want {
			t.Errorf("%s: %d, want %d", set, got, want)
		}
	}
}
