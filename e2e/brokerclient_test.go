//go:build e2e

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"lockstep/e2e/harness"
)

// TestBrokerClient gives a Kafka broker to the tests of internal/broker that need one.
func TestBrokerClient(t *testing.T) {
	b := harness.NewBroker(t, harness.RunDir(t)+"/kafka", 1)

	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags=kafka", "-vet=off", "-count=1", "-v", "-run=^TestKafka", "../internal/broker")
	cmd.Env = append(os.Environ(), "LOCKSTEP_TEST_KAFKA="+b.Addr())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)

	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(out, []byte("--- PASS: TestKafkaSequenceFence")) {
		t.Fatal("the tests with the build tag kafka did not run")
	}
}
