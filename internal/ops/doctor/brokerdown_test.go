package doctor

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

func TestStoppedBrokerWithAnEmptyDisk(t *testing.T) {
	empty := t.TempDir()
	cfg := configs.Config{DataDir: t.TempDir()}
	cfg.Admin.TokenFile = filepath.Join(cfg.DataDir, "token")
	for name, text := range map[string]string{"identity.json": "{}", installedBrokerFile: "log.dirs=" + empty + "," + cfg.DataDir} {
		if err := os.WriteFile(filepath.Join(cfg.DataDir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	noDirs := segmentState{isAllowed: true, lacksLogDirs: true}.findings()
	has(t, explainStoppedBroker(noDirs, cfg), Warning, "are not found")

	found := explainStoppedBroker([]Finding{{Check: "broker", Severity: Error}, noDirs[0]}, cfg)
	has(t, found, Warning, empty+" is empty")
	has(t, found, Unknown, "needs the broker")
	if len(found) != 3 {
		t.Errorf("%+v", found)
	}
}

func TestNodeWithoutItsPeers(t *testing.T) {
	st := status.Cluster{NodeID: 1, Safety: safety.Report{Tolerates: -1},
		Findings: []finding.Finding{finding.New(finding.NoMajority, "the majority is lost")},
		Nodes:    []status.Node{{ID: 1, Alive: true}, {ID: 2}, {ID: 3}}}
	check := runningNodeCheck(func(context.Context) (*NodeReport, error) { return &NodeReport{Status: st}, nil }, nil)
	has(t, check.Run(t.Context()), Error, "the majority is lost")

	st.Nodes[0].Problem = "its data_dir is new; run `lockstep members replace 1`"
	st.Findings = []finding.Finding{finding.New(finding.WrongDataDir, "its data_dir is new").At(1)}
	if found := check.Run(t.Context()); len(found) != 1 || !HasErrors(found) || !strings.Contains(found[0].Next, "lost-machine.md") {
		t.Errorf("%+v", found)
	}
	has(t, findTopics(t, fakeBroker{}, &Topics{NodeIsRejected: true}, nil), Unknown, "without its data_dir")
}
