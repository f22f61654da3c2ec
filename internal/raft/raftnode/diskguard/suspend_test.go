//go:build unix

package diskguard

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A process is suspended during a write for longer than a write may take. When it continues, it
// does not blame the disk. The test runs itself again as that process.
func TestGuardOfASuspendedProcess(t *testing.T) {
	const limit = 500 * time.Millisecond
	if os.Getenv("GUARD_SUSPENDED") != "" {
		in := bufio.NewReader(os.Stdin)
		g := New(limit, func(err error) { fmt.Fprintln(os.Stdout, "fatal:", err) })
		_ = g.Write("write", func() error {
			fmt.Fprintln(os.Stdout, "writing")
			_, _ = in.ReadString('\n')
			<-time.After(limit / 5) // the disk responds shortly after the process continues
			return nil
		})
		fmt.Fprintln(os.Stdout, "written", g.Failed())
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestGuardOfASuspendedProcess$")
	cmd.Env = append(os.Environ(), "GUARD_SUSPENDED=1")
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	expect := func(want string) {
		t.Helper()
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), want) {
			t.Errorf("%q, want %q", lines.Text(), want)
		}
	}
	expect("writing")
	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	<-time.After(3 * limit) // the test is about real time
	if _, err := fmt.Fprintln(in); err != nil {
		t.Error(err)
	}
	if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Error(err)
	}
	expect("written false")
	for lines.Scan() { // the test's own output
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
