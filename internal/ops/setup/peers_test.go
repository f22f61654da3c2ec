//go:build linux

package setup

import (
	"os"
	"strings"
	"testing"

	"lockstep/configs"
)

func TestFounderWaitsForAddedNodes(t *testing.T) {
	s := newSite(t, plainBroker).create()
	o := InstallOptions{Folder: s.file(1, ""), Group: os.Getgid()}
	must(Install(o))

	steps := must(Add(s.Dir, "kafka-4.example", false, s.Certificates))
	if !strings.Contains(steps, `{id: 4, address: "kafka-4.example:7400"}`) {
		t.Errorf("the steps do not say what the installed file needs:\n%s", steps)
	}
	must(Add(s.Dir, "small.example", true, s.Certificates))

	must(Install(o))
	for _, file := range []string{s.file(1, configFile), s.installed(1, configFile)} {
		if raft := must(configs.Load(file, nil, nil)).Raft; len(raft.Peers) != 5 || raft.BootstrapQuorum != configs.QuorumAll {
			t.Errorf("%s has the peers %v, and the quorum %s", file, raft.Peers, raft.BootstrapQuorum)
		}
	}
}

// 1.1.0 refuses the key, so the header decides.
func TestFilesWaitForAllPeersWithoutTheKey(t *testing.T) {
	file := newSite(t, plainBroker).create().file(1, configFile)
	written := strings.Contains(string(must(os.ReadFile(file))), "\n  bootstrap_quorum:")

	if got := must(configs.Load(file, nil, nil)).Raft.BootstrapQuorum; written || got != configs.QuorumAll {
		t.Errorf("the key was written: %t; the quorum is %s", written, got)
	}
}

func TestPeersThatWereListedByHandAreNotRepeated(t *testing.T) {
	const first, second = "    - {id: 1, address: 'a:1'}\n", "    - {id: 2, address: 'b:1'}\n"
	for _, config := range []string{first + "    - {address: b:1, id: 2}\n", first + "    - id: 2\n      address: b:1\n", "  peers: [1=a:1]\n"} {
		config = "node:\n  id: 1\nraft:\n  peers:\n" + strings.TrimPrefix(config, "  peers:")
		if got := string(withPeers([]byte(config), []byte(first+second))); got != config {
			t.Errorf("%q became %q", config, got)
		}
	}
}
