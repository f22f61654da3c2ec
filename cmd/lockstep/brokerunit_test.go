package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestTypoInTheNodesFileStopsOnlyAnOpenBroker(t *testing.T) {
	const lines = "# lockstep init: begin. These lines override those above.\nlisteners=PLAINTEXT://127.0.0.1:19092\n# lockstep init: end\n"
	const open = "listeners=PLAINTEXT://:9092\n"

	for text, starts := range map[string]bool{open + lines: true, open: false, lines + open: false} {
		dir := t.TempDir()
		config := filepath.Join(dir, "lockstep.yaml")
		file := filepath.Join(dir, "server.properties")
		stored := fmt.Appendf(nil, `{"unit": "kafka.service", "file": %q}`, file)
		if err := errors.Join(os.WriteFile(config, []byte("lgo: {level: debug}\n"), 0o600), os.WriteFile(file, []byte(text), 0o600),
			os.Mkdir(filepath.Join(dir, "brokers"), 0o700), os.WriteFile(filepath.Join(dir, "brokers/kafka.service.json"), stored, 0o600)); err != nil {
			t.Fatal(err)
		}

		cmd := brokerUnitCommand()
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs([]string{"guard", "--config", config, "kafka.service"})
		if err := cmd.Execute(); (err == nil) != starts {
			t.Errorf("with\n%s%v", text, err)
		}
	}
}
