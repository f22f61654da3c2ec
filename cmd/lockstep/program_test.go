package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// patience bounds every wait for a process or a cluster. Nothing is expected to take it, also on a
// busy machine.
const patience = 3 * time.Minute

// programDir holds the program that all tests share.
var programDir string

func TestMain(m *testing.M) {
	var err error
	if programDir, err = os.MkdirTemp("", "lockstep-program-"); err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(programDir) }()
	m.Run()
}

// Without debug information it links in half the time.
var program = sync.OnceValues(func() (string, error) {
	bin := filepath.Join(programDir, "lockstep")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-o", bin, ".").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build: %w\n%s", err, out)
	}
	return bin, nil
})

// buildLockstep returns the path of the program, which the first test that needs it builds.
func buildLockstep(t *testing.T) string {
	t.Helper()
	bin, err := program()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}
