package staging

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/sys/durable"
)

// prefix begins the name of every staged file. A random id follows instead of the topic's name, which could be too long.
const (
	prefix = "lockstep-staged-"
	idLen  = len(prefix) + 16
)

// diskSlots limits the concurrent file operations. Concurrent fsyncs are faster, because they share a commit of the journal.
const diskSlots = 16

// syncAll flushes files and directories concurrently, and returns the first error.
func (a *Area) syncAll(paths []string) error {
	var group errgroup.Group
	for _, path := range paths {
		a.diskSlots <- struct{}{}
		group.Go(func() error {
			defer func() { <-a.diskSlots }()
			return durable.Sync(path)
		})
	}
	return group.Wait()
}

// open does not follow a symbolic link, because another user can write to the directory.
func open(path string, flag int) (*os.File, error) {
	return os.OpenFile(path, flag|syscall.O_NOFOLLOW, 0)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// missing reports whether a path is known not to exist. After any other error, both missing and exists return false.
func missing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// remove deletes a file. It succeeds if the file does not exist, even on a read-only mount.
func remove(path string) error {
	err := os.Remove(path)
	if err != nil && missing(path) {
		return nil
	}
	return err
}

// listStagedFiles returns the names of the staged files in a log directory, by id.
func listStagedFiles(dir string) (map[string][]string, error) {
	entries, err := os.ReadDir(dir)
	staged := make(map[string][]string)
	for _, e := range entries {
		name := e.Name()
		if e.Type().IsRegular() && len(name) >= idLen && validID(name[:idLen]) {
			staged[name[:idLen]] = append(staged[name[:idLen]], name)
		}
	}
	return staged, err
}

func validID(id string) bool {
	digits, ok := strings.CutPrefix(id, prefix)
	return ok && len(id) == idLen && strings.Trim(digits, "0123456789abcdef") == ""
}
