package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/gofrs/flock"

	"lockstep/internal/sys/durable"
)

// tree is a set of file contents by relative path.
type tree map[string][]byte

// put adds the files of another tree below dir.
func (t tree) put(dir string, other tree) {
	for name, data := range other {
		t[filepath.Join(dir, name)] = data
	}
}

// changes returns the tree as files below dir that only their owner can read.
func (t tree) changes(dir string) (all []change) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		all = append(all, change{path: filepath.Join(dir, name), data: t[name], mode: 0o600, uid: -1, gid: -1})
	}
	return all
}

// create atomically creates dir with the files, after check has approved a staged copy. It replaces an empty directory.
func (t tree) create(dir string, check func(staged string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	staged, err := os.MkdirTemp(filepath.Dir(dir), "."+filepath.Base(dir)+"-")
	if err != nil {
		return fmt.Errorf("make %s: %w", dir, err)
	}
	if err = apply(t.changes(staged), 0o700); err == nil {
		err = check(staged)
	}
	if err == nil {
		// Unlike os.Rename, syscall.Rename can replace an empty directory.
		if err = syscall.Rename(staged, dir); err == nil {
			return durable.Sync(filepath.Dir(dir))
		}
		err = fmt.Errorf("make %s: %w", dir, err)
	}
	return errors.Join(err, os.RemoveAll(staged))
}

// change is the new content of a file.
type change struct {
	path     string
	data     []byte
	mode     fs.FileMode
	uid, gid int // -1: the process's own
}

// like returns the change with the mode and the owner of an existing file.
func (c change) like(info fs.FileInfo) change {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		c.uid = int(st.Uid)
		c.gid = int(st.Gid)
	}
	c.mode = info.Mode().Perm()
	return c
}

// replacing returns two changes: a backup copy of an existing file, and then its new content with the same mode and owner. It
// returns nil if the content is unchanged.
func replacing(path string, data []byte) ([]change, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	old, err := os.ReadFile(path)
	if err != nil || bytes.Equal(old, data) {
		return nil, err
	}
	backup := path + backupSuffix
	for n := 2; exists(backup); n++ {
		backup = fmt.Sprintf("%s%s.%d", path, backupSuffix, n)
	}
	return []change{change{path: backup, data: old}.like(info), change{path: path, data: data}.like(info)}, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// undoLog has the steps that roll back a failed apply.
type undoLog []func() error

// apply makes all changes or none. It first writes every file under a temporary name, so that a full disk or a permission error
// occurs before anything is replaced. After a crash each file is either old or new.
func apply(changes []change, dirMode fs.FileMode) (err error) {
	var undo undoLog
	var temporary []string
	defer func() {
		for _, name := range temporary {
			_ = os.Remove(name) // most were renamed
		}
		if err != nil {
			for _, step := range slices.Backward(undo) {
				err = errors.Join(err, step())
			}
		}
	}()
	for _, c := range changes {
		if err := undo.makeDir(filepath.Dir(c.path), dirMode); err != nil {
			return err
		}
		name, err := c.stage()
		if err != nil {
			return fmt.Errorf("write %s: %w", c.path, err)
		}
		temporary = append(temporary, name)
	}
	dirs := map[string]bool{}
	for i, c := range changes {
		if err := undo.rename(temporary[i], c.path); err != nil {
			return fmt.Errorf("replace %s: %w", c.path, err)
		}
		dirs[filepath.Dir(c.path)] = true
	}
	for dir := range dirs {
		err = errors.Join(err, durable.Sync(dir))
	}
	return err
}

func (u *undoLog) makeDir(dir string, mode fs.FileMode) error {
	if exists(dir) {
		return nil
	}
	if err := u.makeDir(filepath.Dir(dir), mode); err != nil {
		return err
	}
	if err := os.Mkdir(dir, mode); err != nil {
		return err
	}
	*u = append(*u, func() error { return os.Remove(dir) })
	return os.Chmod(dir, mode) // whatever the umask
}

func (u *undoLog) rename(from, to string) error {
	back := func() error { return os.Remove(to) }
	if info, err := os.Stat(to); err == nil {
		old, err := os.ReadFile(to)
		if err != nil {
			return err
		}
		back = func() error {
			name, err := change{path: to, data: old}.like(info).stage()
			if err != nil {
				return err
			}
			return os.Rename(name, to)
		}
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	*u = append(*u, back)
	return nil
}

// stage writes the content to a temporary file in the target directory, and returns that file's name.
func (c change) stage() (string, error) {
	f, err := os.CreateTemp(filepath.Dir(c.path), "."+filepath.Base(c.path)+"-")
	if err != nil {
		return "", err
	}
	_, err = f.Write(c.data)
	if err = errors.Join(err, f.Chown(c.uid, c.gid), f.Chmod(c.mode), f.Sync(), f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// lockDir keeps two commands from giving out the same node id. Close ends the lock.
func lockDir(dir string) (io.Closer, error) {
	lock := flock.New(dir, flock.SetFlag(os.O_RDONLY)) // a directory cannot be opened with the default, O_CREATE
	return lock, lock.Lock()
}
