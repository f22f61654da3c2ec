//go:build e2e

package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// FailpointVariable names the file of orders to a node of the Sabotaged build.
const FailpointVariable = "LOCKSTEP_TEST_FAILPOINT_FILE"

// FailpointFile is the value of FailpointVariable for this node.
func (n *Node) FailpointFile() string { return filepath.Join(n.Dir, "failpoint") }

// ArmFailpoint has the node act when it passes a point for the nth time from now, whether it runs
// already or not. The action is "kill", or "pause" and a duration.
func (n *Node) ArmFailpoint(t *testing.T, point string, nth int, action string) {
	t.Helper()
	_ = os.Remove(n.FailpointFile() + ".hit")

	tmp := n.FailpointFile() + ".new"
	if err := os.WriteFile(tmp, fmt.Appendf(nil, "%s %d %s\n", point, nth, action), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(tmp, n.FailpointFile()); err != nil {
		t.Fatal(err)
	}
}

// FailpointHit returns the point at which the node has acted since it was armed, if any.
func (n *Node) FailpointHit() string {
	point, _ := os.ReadFile(n.FailpointFile() + ".hit")
	return string(point)
}
