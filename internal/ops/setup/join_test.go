//go:build linux

package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
)

func wantPlainStart(t *testing.T, steps string) {
	t.Helper()
	if strings.Contains(steps, "exchange begin") || !strings.Contains(steps, "systemctl enable --now lockstep-kafka lockstep") {
		t.Errorf("there is no old broker, and the steps are:\n%s", steps)
	}
}

func TestReplacedFounderOnlyJoins(t *testing.T) {
	s := newSite(t, plainBroker).create()
	o := s.withKafka(1)
	o.Join = true
	wantPlainStart(t, must(Install(o)))

	cfg := must(configs.Load(s.installed(1, configFile), nil, nil))
	if cfg.FoundsAlone() || !cfg.Recovery.WriteSegments {
		t.Errorf("it founds a cluster: %t; it writes segment files: %t", cfg.FoundsAlone(), cfg.Recovery.WriteSegments)
	}

	before := contents(s.Root)
	must(Install(o))
	must(Install(InstallOptions{Folder: o.Folder, Group: o.Group, Force: true}))
	same(t, before, contents(s.Root))
}

func TestJoinKeepsTheOperatorsEdits(t *testing.T) {
	for _, raft := range []string{"\nraft:\n", "\nraft:\n  join: false\n", "\nraft: # ours\n", "\nraft:\r\n"} {
		s := newSite(t, plainBroker).create()
		o := s.withKafka(2)
		must(Install(o))

		file := s.installed(2, configFile)
		write(t, file, strings.Replace(string(must(os.ReadFile(file))), "\nraft:\n", raft+"  groups: 7\n", 1))
		o.Join = true
		must(Install(o))

		if got := must(configs.Load(file, nil, nil)).Raft; !got.Join || got.Groups != 7 {
			t.Errorf("with %q: join %t, %d groups", raft, got.Join, got.Groups)
		}
	}
}

func TestNewDiskOfABrokerNeedsNoExchange(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(s.withKafka(1)))
	if err := os.RemoveAll(s.onMachine(1, newLogDir)); err != nil {
		t.Fatal(err)
	}

	wantPlainStart(t, must(Install(s.withKafka(1))))
}

func TestNewDiskOfAMemberNeedsARestart(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(s.withKafka(2)))

	dataDir := s.config(2).DataDir
	if err := os.MkdirAll(filepath.Join(dataDir, "raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(s.onMachine(2, newLogDir)); err != nil {
		t.Fatal(err)
	}

	if steps := must(Install(s.withKafka(2))); !strings.Contains(steps, "systemctl restart lockstep-kafka lockstep") {
		t.Errorf("the steps are:\n%s", steps)
	}
}
