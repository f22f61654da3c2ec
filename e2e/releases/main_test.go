//go:build e2e

// Package releases runs applications on old releases of the client libraries through changes of a
// cluster, and compares what they do on Lockstep with what they do on Kafka.
package releases

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inOwnNetwork is harness.InOwnNetwork with a loopback interface. There lockstep cut-off may use the firewall,
// and a packet capture sees only the test's traffic.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if !harness.InOwnNetwork(t) {
		return false
	}
	_, err := harness.RunTool(t.Context(), "ip", "link", "set", "lo", "up")
	check(t, err)
	return true
}
