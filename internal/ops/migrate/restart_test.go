package migrate

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/internal/sys/watch"
)

// fakeSystemctl returns a function that reads the commands that systemctl has got.
func fakeSystemctl(t *testing.T) (commands func() string) {
	t.Helper()
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\necho \"$*\" >>"+log+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	return func() string {
		text, _ := os.ReadFile(log) // it is missing before the first command
		return string(text)
	}
}

func TestBrokerStartsAgainIfTheCommandIsKilled(t *testing.T) {
	const killedEnv = "LOCKSTEP_TEST_KILLED_IN"
	if dir := os.Getenv(killedEnv); dir != "" {
		r := restart{record: &record{Unit: "kafka.service", File: filepath.Join(dir, "none"), Dependants: []string{"connect.service"}},
			configFile: filepath.Join(dir, "lockstep.yaml"), first: []string{nodeUnit}}
		r.whileStopped = func(context.Context) error { return syscall.Kill(os.Getpid(), syscall.SIGKILL) }
		t.Fatal(r.do(t.Context()))
	}

	commands := fakeSystemctl(t)
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), killedEnv+"="+t.TempDir())
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.Exited() {
		t.Fatalf("the command was not killed: %s", out)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for !strings.HasSuffix(commands(), "stop -- kafka.service\nstart --no-block -- lockstep.service kafka.service connect.service\n") {
		if !watch.Pause(ctx, 10*time.Millisecond) {
			t.Fatalf("systemctl has got\n%s", commands())
		}
	}
}

func TestFailedRestartLeavesTheStartToItsCaller(t *testing.T) {
	commands := fakeSystemctl(t)
	dir := t.TempDir()
	r := restart{record: &record{Unit: "kafka.service", File: filepath.Join(dir, "none")}, configFile: filepath.Join(dir, "lockstep.yaml")}
	r.whileStopped = func(context.Context) error { return os.ErrPermission }
	if err := r.do(t.Context()); err == nil || strings.Contains(commands(), "start --no-block") {
		t.Errorf("%v, and systemctl has got\n%s", err, commands())
	}
}
