// Package prescanfile is the file in which lockstep doctor leaves the node what it has read of the broker's logs before the move.
package prescanfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/durable"
)

const (
	// Name is the file's name. Those of its temporary files begin with it.
	Name = "before-move.gz"
	// ContainersFile lies beside the certificates of a node that lockstep init has put into a container.
	ContainersFile = "containers.json"
)

// File is the file of one node.
type File struct {
	Path string
	// like is what the node is known to have access to. The doctor runs as root, and gives the file the same owner and group.
	like string
}

// Of returns a node's file, which is in data_dir. A container's data_dir is a volume that does not exist before the move, so its
// file is in the directory of its configuration, which it mounts at the same path.
func Of(cfg configs.Config) File {
	dir := filepath.Dir(cfg.Raft.TLS.CAFile)
	if _, err := os.Stat(filepath.Join(dir, ContainersFile)); err == nil && filepath.IsAbs(dir) {
		return File{Path: filepath.Join(dir, Name), like: cfg.Raft.TLS.KeyFile}
	}
	return File{Path: filepath.Join(cfg.DataDir, Name), like: cfg.DataDir}
}

// Load reads the file. If there is none, the error is fs.ErrNotExist.
func (f File) Load(into *foreigntopics.Prescan) error {
	encoded, err := os.ReadFile(f.Path)
	if err != nil {
		return err
	}
	if err := into.Decode(encoded); err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	return nil
}

// Save replaces the file. After a crash it has the old content or the new.
func (f File) Save(encoded []byte) error {
	dir := filepath.Dir(f.Path)
	if err := makeDir(dir); err != nil {
		return err
	}

	// Root writes in the node's directory here, so it opens no name that may be a link.
	tmp, err := os.CreateTemp(dir, Name+".*")
	if err != nil {
		return err
	}
	_, err = tmp.Write(encoded)
	err = errors.Join(err, tmp.Chmod(0o640), ownLike(f.like, tmp.Chown), tmp.Sync(), tmp.Close())
	if err == nil {
		err = os.Rename(tmp.Name(), f.Path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return durable.Sync(dir)
}

// Remove deletes the file.
func (f File) Remove() error { return os.Remove(f.Path) }

// makeDir creates missing directories for the owner of their parent, as whom the node would have created them.
func makeDir(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}

	if err := makeDir(parent); err != nil {
		return err
	}
	if os.Geteuid() == 0 && othersMayWrite(parent) { // the node may be any of them, and could not start in a directory of root
		return fmt.Errorf("%s does not exist: create it for the node's user", dir)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := ownLike(parent, func(uid, gid int) error { return os.Lchown(dir, uid, gid) }); err != nil {
		return err
	}
	return durable.Sync(parent)
}

// othersMayWrite reports whether a directory is writable for more users than its owner.
func othersMayWrite(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode()&0o022 != 0
}

// ownLike calls chown with the owner and group of a path, if this process may give files away.
func ownLike(path string, chown func(uid, gid int) error) error {
	if os.Geteuid() != 0 {
		return nil
	}

	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return chown(int(owner.Uid), int(owner.Gid))
}
