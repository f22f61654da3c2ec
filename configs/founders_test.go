package configs

import "testing"

// The header is that of 1.0.0 to 1.2.0, whose files lack the key.
func TestFilesOfAnEarlierInitWaitForAllPeers(t *testing.T) {
	const header = "# Node 1 on kafka-1.example, written by lockstep init. You may edit it:\n"
	for name, c := range map[string]struct {
		text    string
		environ []string
		want    string
	}{
		"hand-written":           {minimal + "  founders: [1]\n", nil, QuorumMajority},
		"of init":                {header + minimal, nil, QuorumAll},
		"below another comment":  {"# Managed by Ansible\r\n" + header + minimal, nil, QuorumAll},
		"the file decides":       {header + minimal + "  bootstrap_quorum: majority\n", nil, QuorumMajority},
		"the variable decides":   {header + minimal, []string{"LOCKSTEP_RAFT_BOOTSTRAP_QUORUM=majority"}, QuorumMajority},
		"the chart, and Compose": {minimal, []string{"LOCKSTEP_RAFT_BOOTSTRAP_QUORUM=all"}, QuorumAll},
	} {
		cfg, err := Load(write(t, c.text), nil, c.environ)
		if err != nil || cfg.Raft.BootstrapQuorum != c.want {
			t.Errorf("%s: %q, %v; want %q", name, cfg.Raft.BootstrapQuorum, err, c.want)
		}
	}
}
