package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/setup"
)

func TestRewrittenFileAndMissingDropInsAreReported(t *testing.T) {
	root, node := t.TempDir(), configs.Default()
	node.Listeners = []configs.Listener{{Name: "PLAINTEXT", Port: 9092}}
	node.Broker.BootstrapServer = "127.0.0.1:19092"
	s := setup.BrokerService{Unit: "kafka.service", File: filepath.Join(root, "server.properties"), ConfigFile: filepath.Join(root, "etc/lockstep/lockstep.yaml")}

	expect := func(when string, hasPort bool, want ...string) {
		t.Helper()
		b := &localBroker{node: node, service: s, hasClientsPort: hasPort, isInUnit: true}
		b.file, _ = setup.OpenBrokerFile(s.File)
		var got []string
		for _, f := range append(b.bypassFindings(), b.unitFindings()...) {
			got = append(got, string(f.Severity)+" "+f.Check)
		}
		if strings.Join(got, ", ") != strings.Join(want, ", ") {
			t.Errorf("%s: got %q, want %q", when, got, want)
		}
	}
	succeed := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	succeed(os.WriteFile(s.File, []byte("zookeeper.connect=localhost:2181\nlisteners=PLAINTEXT://:9092\n"), 0o600))
	expect("without a guard", true, "error clients' port", "error broker's file", "warning broker's unit")

	succeed(s.Guard(node, nil))
	succeed(s.Order())
	expect("with a guard", false, "warning broker's file", "ok broker's unit")

	_, err := s.KeepPrivate(node)
	succeed(err)
	expect("after the broker's start", false, "ok broker's unit")
}
