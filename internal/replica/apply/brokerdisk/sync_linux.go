package brokerdisk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// errWrite means that a file system failed to write its data back.
var errWrite = errors.New("write back")

// fileSystems flushes the file systems of directories with syncfs(2), which covers files that
// the broker has open.
//
// The directories stay open. syncfs reports a failed write-back once for each open descriptor.
// A new descriptor sees an older failure only if no other program has seen it, so it could miss
// one. Linux before 5.8 reports none. Only one flush runs at a time.
type fileSystems map[string]*os.File

// NewSync opens the directories that exist, and returns the function that flushes their file
// systems.
func NewSync(dirs []string) func(dirs []string) error {
	s := make(fileSystems)
	for _, dir := range dirs {
		_, _ = s.at(dir) // the first flush tries again and reports the error
	}
	return s.sync
}

func (s fileSystems) sync(dirs []string) error {
	for _, dir := range dirs {
		f, err := s.at(dir)
		if err != nil {
			return fmt.Errorf("open a log directory of the broker: %w", err)
		}
		if err := unix.Syncfs(int(f.Fd())); err != nil {
			return fmt.Errorf("%w %s: %w", errWrite, dir, err)
		}
	}
	return nil
}

// at returns the open directory. It opens it again if another directory has the path now, for
// example because a disk was mounted.
func (s fileSystems) at(dir string) (*os.File, error) {
	now, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	if f := s[dir]; f != nil {
		if was, err := f.Stat(); err == nil && os.SameFile(was, now) {
			return f, nil
		}
		_ = f.Close()
		delete(s, dir)
	}
	f, err := os.Open(dir)
	if err == nil {
		s[dir] = f
	}
	return f, err
}

// IsWriteError reports whether a flush failed so that data may be lost even if later flushes succeed.
func IsWriteError(err error) bool { return errors.Is(err, errWrite) }
