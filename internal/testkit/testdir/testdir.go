// Package testdir gives tests directories in which fsync costs nothing.
package testdir

import (
	"os"
	"syscall"
	"testing"
)

const (
	tmpfs = "/dev/shm"
	// minFree rules out the 64 MiB that a container gets by default.
	minFree = 1 << 30
)

// InMemory is t.TempDir, in memory if the machine has room there.
func InMemory(t testing.TB) string {
	t.Helper()
	var fs syscall.Statfs_t
	if err := syscall.Statfs(tmpfs, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < minFree {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(tmpfs, "lockstep-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
