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

// lastRelease returns the program of 1.3.0, which is then there for the run in a network namespace too.
func lastRelease(t *testing.T) *harness.Program {
	t.Helper()
	old := harness.EighthReleaseBinary(t)
	t.Setenv("LOCKSTEP_EIGHTH_RELEASE_BIN", old.Get(t))
	return old
}
