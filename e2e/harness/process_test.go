//go:build e2e

package harness

import (
	"os/exec"
	"testing"
)

// TestLeftProcessesSeesAChild shows that the check at the end of a run would
// see a leftover, and that killing a group reaps it.
func TestLeftProcessesSeesAChild(t *testing.T) {
	p, err := StartProcess("sleeper", exec.Command("sleep", "1000"))
	if err != nil {
		t.Fatal(err)
	}
	has := func() bool {
		for _, l := range leftProcesses() {
			if l.pid == p.PID {
				return true
			}
		}
		return false
	}
	if !has() {
		t.Errorf("child %d is running and was not seen", p.PID)
	}
	if err := p.Kill9(); err != nil {
		t.Fatal(err)
	}
	if has() {
		t.Errorf("child %d was killed and is still there", p.PID)
	}
}
