package container

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
)

func TestNewServicesLimitTheirLogs(t *testing.T) {
	for image, configs := range map[string]int{DefaultImage: 1, "confluentinc/cp-kafka:8.0.0": 0} {
		text, err := new(Broker).OtherMachineCompose(Node{Image: NodeImage, Config: "/etc/lockstep/lockstep.yaml", Broker: &EmptyBroker{Image: image, Settings: sampleSettings}})
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), StandaloneFile)
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		options, err := cli.NewProjectOptions([]string{file})
		if err != nil {
			t.Fatal(err)
		}
		project, err := options.LoadProject(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for name, s := range project.Services {
			if s.Logging == nil || s.Logging.Options["max-size"] == "" {
				t.Errorf("%s has no limit on its log:\n%s", name, text)
			}
		}
		got := project.Services[BrokerHost].Configs
		if len(got) != configs || configs > 0 && (project.Configs[got[0].Source].Content != log4jConfig || *got[0].Mode != 0o644) {
			t.Errorf("%s has the wrong configs:\n%s", image, text)
		}
	}
}

func TestNewServicesKeepAnotherLogDriver(t *testing.T) {
	for driver, want := range map[string]int{"json-file": 2, "journald": 0} {
		started, err := readInspect([]byte(`{"HostConfig": {"LogConfig": {"Type": "` + driver + `"}}}`))
		if err != nil {
			t.Fatal(err)
		}
		b := new(Broker)
		b.mergeDockerInfo(started[0])
		text, err := b.OtherMachineCompose(Node{Image: NodeImage, Config: "/etc/lockstep/lockstep.yaml", Broker: &EmptyBroker{Image: DefaultImage, Settings: sampleSettings}})
		if got := strings.Count(string(text), "driver: json-file"); err != nil || got != want {
			t.Errorf("with %s, %d services name a driver, want %d (%v):\n%s", driver, got, want, err, text)
		}
	}
}

func TestChartHasTheSameLogConfig(t *testing.T) {
	if chart, err := os.ReadFile("../../../deploy/helm/lockstep/files/log4j2.yaml"); string(chart) != log4jConfig {
		t.Errorf("the chart's log4j2.yaml differs from this package's (%v)", err)
	}
}
