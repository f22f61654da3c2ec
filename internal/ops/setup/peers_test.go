//go:build linux

package setup

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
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

// A tool that rewrites YAML drops comments, so no setting may depend on one.
func TestCommentsOfNewFilesSelectNothing(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Add(s.Dir, "small.example", true, s.Certificates))
	without := func(id int32, lines string) configs.Config {
		text := regexp.MustCompile(lines).ReplaceAllString(string(must(os.ReadFile(s.file(id, configFile)))), "")
		return must(configs.Load(write(t, s.file(id, "rewritten.yaml"), text), nil, nil))
	}

	for id := int32(1); id <= 4; id++ {
		if got := without(id, `(?m)^ *#.*\n`); got.Raft.BootstrapQuorum != configs.QuorumAll || !reflect.DeepEqual(got, s.config(id)) {
			t.Errorf("node %d has other settings without its comments; the quorum is %s", id, got.Raft.BootstrapQuorum)
		}
	}
}

// The file is what lockstep init of 1.2.0 wrote. It does not have raft.bootstrap_quorum.
func TestFileOfAnEarlierInitKeepsItsQuorum(t *testing.T) {
	old := must(os.ReadFile("testdata/1.2.0/lockstep.yaml"))
	for name, text := range map[string][]byte{
		"unchanged":       old,
		"a peer is added": withPeers(old, []byte("    - {id: 4, address: 'kafka-4.example:7400'}\n")),
		"it only joins":   must(withJoin(old)),
		"it is rewritten": must(turnedOn(old, segmentsKey, "")),
	} {
		cfg := must(configs.Load(write(t, filepath.Join(t.TempDir(), configFile), string(text)), nil, nil))
		if cfg.Raft.BootstrapQuorum != configs.QuorumAll {
			t.Errorf("%s: the quorum is %s", name, cfg.Raft.BootstrapQuorum)
		}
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
