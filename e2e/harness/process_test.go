//go:build e2e

package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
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

func TestAChildHasStoppedWhenSignalReturns(t *testing.T) {
	for range 200 {
		p, err := StartProcess("sleeper", exec.Command("sleep", "1000"))
		if err != nil {
			t.Fatal(err)
		}

		signalErr := p.Signal(syscall.SIGSTOP)
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID))
		if err := errors.Join(signalErr, err, p.Kill9()); err != nil {
			t.Fatal(err)
		}

		if !strings.Contains(string(status), "(stopped)") {
			t.Fatalf("the child has not stopped:\n%s", status)
		}
	}
}
