// Package durable reads and writes small state files. It replaces them atomically, so that a power loss leaves the old or the new
// content.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteFile replaces a file that only its owner may read. After a crash it has the old content or the new.
func WriteFile(path string, data []byte) error {
	if err := WriteVia(path+".tmp", path, data, os.O_TRUNC, 0o600); err != nil {
		return err
	}
	return Sync(filepath.Dir(path))
}

// WriteVia writes and syncs a temporary file, opened with flag, and renames it. The caller syncs the directory.
func WriteVia(tmp, path string, data []byte, flag int, perm os.FileMode) error {
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|flag, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// Remove deletes a file so that it does not return after a crash. A missing file is not an error.
func Remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return Sync(filepath.Dir(path))
}

// Sync makes the contents of a file, or the names in a directory, durable.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
