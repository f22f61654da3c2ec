package configs

import (
	"math"
	"testing"
)

func TestShareFiles(t *testing.T) {
	for _, c := range []struct {
		name   string
		limit  uint64
		change func(*Config)
		want   FileShares
	}{
		{"the usual small limit", 1024, func(*Config) {}, FileShares{131, 32}},
		{"a lower max_connections", 1024, func(c *Config) { c.Limits.MaxConnections = 100 }, FileShares{100, 32}},
		{"more segments", 4096, func(c *Config) { c.Raft.Log.LogLimitBytes = 32 * GiB }, FileShares{675, 128}},
		{"a limit below the reserve", 256, func(*Config) {}, FileShares{32, 16}},
		{"no limit", math.MaxUint64, func(*Config) {}, FileShares{16384, 256}},
	} {
		cfg := Default()
		cfg.Raft.Peers = make([]Peer, 3)
		c.change(&cfg)

		if got := cfg.ShareFiles(c.limit); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
		if got := cfg.ShareFiles(uint64(cfg.FilesNeeded())).Clients; got != cfg.Limits.MaxConnections {
			t.Errorf("%s: the limit that is advised gives only %d connections", c.name, got)
		}
	}
}
