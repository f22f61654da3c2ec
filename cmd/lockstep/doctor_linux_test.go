package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A data_dir that cannot be read says nothing of whether the node has ever run.
func TestDoctorWithoutRightsGuessesNothing(t *testing.T) {
	closed := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(closed, 0); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		// Only this thread gives up root's access to files. It stays locked, so it ends with the test.
		runtime.LockOSThread()
		if err := unix.Setfsuid(65534); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = unix.Setfsuid(0) }() // else the directory is not removed, and the test fails
	}
	out, _, err := runCommand(rootCommand(), "doctor", "--set", "node.id=1", "--set", "cluster.id=t", "--set", "data_dir="+closed,
		"--set", "listeners=PLAINTEXT://127.0.0.1:1", "--set", "raft.peers=1=127.0.0.1:2", "--set", "admin.listen=127.0.0.1:3", "--set", "broker.bootstrap_server=127.0.0.1:4")
	if err == nil || !strings.Contains(out, "you may not read "+closed) || strings.Count(out, "next:") != 1 {
		t.Errorf("%v\n%s", err, out)
	}
}
