//go:build e2e

package harness

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// ClockVariable names the file by which the program Sabotaged sets its wall clock.
const ClockVariable = "LOCKSTEP_TEST_CLOCK_FILE"

func (n *Node) clockFile() string { return filepath.Join(n.Dir, "clock") }

// SetClock makes the wall clock of the node's process wrong by so much, also after a restart; 0 sets it
// right. The node must run the program Sabotaged. The machine's clock, and so the broker's, stays.
func (n *Node) SetClock(t *testing.T, off time.Duration) {
	t.Helper()
	next := n.clockFile() + ".next"
	if err := errors.Join(os.WriteFile(next, []byte(off.String()), 0o644), os.Rename(next, n.clockFile())); err != nil {
		t.Fatal(err)
	}
}
