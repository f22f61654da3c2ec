package main

import (
	"testing"

	"lockstep/configs"
)

// Commands print the default of --admin, and must get the node's CA and token when that address is passed back to them.
func TestOwnAdminAddressCountsAsAPeers(t *testing.T) {
	var cfg configs.Config
	cfg.Admin.Listen = "0.0.0.0:7501"
	cfg.Raft.Peers = []configs.Peer{{ID: 1, Address: "kafka-1.example:7500"}}
	for addr, want := range map[string]bool{
		"127.0.0.1:7501": true, "kafka-1.example:7501": true,
		"127.0.0.1:7502": false, "127.0.0.2:7501": false, "other.example:7501": false, ":7501": false,
	} {
		if got := isPeerAdmin(cfg, addr); got != want {
			t.Errorf("%s: got %t, want %t", addr, got, want)
		}
	}
}
