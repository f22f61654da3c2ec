//go:build e2e

package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Finding is one line of "lockstep doctor -o json".
type Finding struct{ Check, Severity, What, Next string }

// Doctor runs the command and returns "severity check" of what it found.
func (n *Node) Doctor(ctx context.Context, t *testing.T, want int, sets ...string) map[string]bool {
	t.Helper()
	var args []string
	for _, s := range sets {
		args = append(args, "--set", s)
	}
	found := map[string]bool{}
	for _, f := range n.Findings(ctx, t, want, args...) {
		found[fmt.Sprintf("%s %s", f.Severity, f.Check)] = true
	}
	return found
}

// Says fails the test unless a finding of that severity mentions it.
func Says(t *testing.T, found []Finding, severity, part string) {
	t.Helper()
	if !slices.ContainsFunc(found, func(f Finding) bool { return f.Severity == severity && strings.Contains(f.What, part) }) {
		t.Errorf("no %s speaks of %q: %+v", severity, part, found)
	}
}

// Findings runs the command and returns what it found.
func (n *Node) Findings(ctx context.Context, t *testing.T, want int, more ...string) []Finding {
	t.Helper()
	args := append([]string{"doctor", "--config", n.ConfFile(), "-o", "json"}, more...)
	for _, s := range n.Settings {
		args = append(args, "--set", s)
	}
	cmd := exec.CommandContext(ctx, n.Bin, args...)
	out, err := cmd.Output()
	if got := cmd.ProcessState.ExitCode(); got != want {
		t.Errorf("lockstep doctor exits %d, want %d: %v\n%s", got, want, err, out)
	}
	var list []Finding
	if err := json.Unmarshal(out, &list); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, f := range list {
		if f.Severity != "ok" && f.Next == "" {
			t.Errorf("%s: %q has no next step", f.Check, f.What)
		}
	}
	return list
}
