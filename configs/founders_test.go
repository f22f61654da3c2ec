package configs

import "testing"

func TestEmptyNodesWaitForAllPeersByDefault(t *testing.T) {
	for text, want := range map[string]string{
		minimal:                       QuorumAll,
		minimal + "  founders: [1]\n": QuorumAll,
		minimal + "  bootstrap_quorum: majority\n": QuorumMajority,
	} {
		cfg, err := Load(write(t, text), nil, nil)
		if err != nil || cfg.Raft.BootstrapQuorum != want {
			t.Errorf("%s: %q, %v; want %q", text, cfg.Raft.BootstrapQuorum, err, want)
		}
	}
}
