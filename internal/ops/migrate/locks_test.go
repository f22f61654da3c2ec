package migrate

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"lockstep/internal/sys/boltfile"
)

func TestStoreIsLockedOnlyWhileItIsOpen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.db")
	if isLocked(path) {
		t.Error("a missing file counts as locked")
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the check has created the file: %v", err)
	}

	f, err := boltfile.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if !isLocked(path) {
		t.Error("an open store does not count as locked")
	}
	if err := f.Close(); err != nil || isLocked(path) {
		t.Errorf("a closed store counts as locked: %v", err)
	}
}
