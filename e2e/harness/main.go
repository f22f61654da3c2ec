//go:build e2e

// Package harness starts Lockstep nodes and Kafka brokers as processes on the loopback
// interface, gives them work, and checks what they hold. It has what several folders of
// e2e use; what one folder needs stays there.
package harness

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// Main is the TestMain of every folder. It makes e2e the working directory, so that a
// relative path means the same in all of them.
//
// It fails the run when a process that a test started is still there
// after the last test, because a leftover broker falsifies the next run.
func Main(m *testing.M) {
	if err := enterE2E(); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
	code := m.Run()
	if err := endSharedCluster(); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		code = max(code, 1)
	}
	left := leftProcesses()
	for _, p := range left {
		fmt.Fprintf(os.Stderr, "FAIL: process left behind by a test: pid %d (%s)\n", p.pid, p.command)
	}
	killAllStarted()
	removeBuilt()
	if len(left) > 0 && code == 0 {
		code = 1
	}
	os.Exit(code)
}

// enterE2E changes to e2e from there or from a folder below it.
func enterE2E() error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	for filepath.Base(dir) != "e2e" {
		if dir == filepath.Dir(dir) {
			return errors.New("the working directory is not in e2e")
		}
		dir = filepath.Dir(dir)
	}
	return errors.Join(os.Chdir(dir), os.Setenv("PWD", dir))
}

// EnvInt returns the positive integer in the environment variable name, or def
// when it is not set.
func EnvInt(t *testing.T, name string, def int) int {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return def
	}
	n, err := strconv.Atoi(s)
	if err != nil || n <= 0 {
		t.Fatalf("%s=%q: want a positive number", name, s)
	}
	return n
}

// EnvOr returns the environment variable name, or def when it is empty.
func EnvOr(name, def string) string {
	return cmp.Or(os.Getenv(name), def)
}
