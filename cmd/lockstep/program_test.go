package main

import (
	"bytes"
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

// Once a method is looked up by a name that is not constant, as text/template does, the linker keeps
// all exported methods. That is a fifth of the program, and as much of an idle node's memory.
func TestUnusedMethodsAreNotLinked(t *testing.T) {
	t.Parallel()
	code, err := os.ReadFile(buildLockstep(t))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(code, []byte("s3.(*Client).PutObject")) {
		t.Fatal("the program does not name a method that it calls, so this test sees nothing")
	}
	if bytes.Contains(code, []byte("s3.(*Client).PutBucketWebsite")) {
		t.Error("the program has methods that it never calls; go build -ldflags=-dumpdep marks the cause with <ReflectMethod>")
	}
}
