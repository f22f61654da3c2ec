package brokerdisk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A directory is flushed through the first open descriptor, which sees every failure, until
// another directory has its path.
func TestFlushesKeepTheirDescriptor(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "logs")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s := make(fileSystems)
	flush := func() *os.File {
		t.Helper()
		if err := s.sync([]string{dir}); err != nil {
			t.Fatal(err)
		}
		return s[dir]
	}
	first := flush()
	if again := flush(); again != first {
		t.Error("it was opened anew")
	}
	if err := os.Rename(dir, dir+"-old"); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if now := flush(); now == first {
		t.Error("the directory that was there before is flushed")
	}
}

func TestSyncDirs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := NewSync([]string{dir})([]string{dir}); err != nil {
		t.Errorf("a directory that is there: %v", err)
	}
	err := NewSync(nil)([]string{dir, filepath.Join(dir, "b")})
	if !errors.Is(err, os.ErrNotExist) || IsWriteError(err) {
		t.Errorf("one that is not: %v", err)
	}
}
