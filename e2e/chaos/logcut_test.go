//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// logWasCut returns an error unless the node's Raft log was ever trimmed: Raft says
// where it begins, each time, at log level debug.
func logWasCut(n *harness.Node) error {
	for _, line := range n.LogLines("compacting logs") {
		if !strings.Contains(line, "from=1 ") {
			return nil
		}
	}
	return fmt.Errorf("it still begins at 1")
}

// waitCutPast returns when the log of the node's only group begins after
// everything that stood in it at the call: Raft asks for more than may go.
func waitCutPast(t *testing.T, n *harness.Node) {
	t.Helper()
	const event = "compacting logs: "
	before := len(n.LogLines(event))
	harness.WaitFor(t, "the log to be cut", time.Minute, func(context.Context) error {
		lines := n.LogLines(event)[before:]
		from, to := make([]int, len(lines)), make([]int, len(lines))
		for i, line := range lines {
			_, bounds, _ := strings.Cut(line, event)
			if _, err := fmt.Sscanf(bounds, "from=%d to=%d", &from[i], &to[i]); err != nil {
				return fmt.Errorf("%q: %w", line, err)
			}
		}
		// The first may be for a snapshot that was taken before the call.
		if n := len(lines); n < 3 || from[n-1] <= to[1] {
			return fmt.Errorf("cut from %v to %v so far", from, to)
		}
		return nil
	})
}
