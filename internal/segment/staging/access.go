package staging

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"lockstep/internal/sys/acl"
)

// access is the owner and the mode of a folder that the broker has created, so UID is the broker's user. GID need not be one of
// that user's groups, because a folder inherits the group of a parent directory with the setgid bit.
type access struct {
	UID  int         `json:"uid"`
	GID  int         `json:"gid"`
	Mode fs.FileMode `json:"mode"`
}

func accessOf(folder string) (access, error) {
	info, err := os.Stat(folder)
	parent, parentErr := os.Stat(filepath.Dir(folder))
	if err := errors.Join(err, parentErr); err != nil {
		return access{}, checkFailed("%v", err)
	}

	ac := access{Mode: info.Mode().Perm()&0o755 | 0o700}
	ac.UID, ac.GID = ownerOf(info)
	parentUID, _ := ownerOf(parent)
	switch {
	case mayBeUnmapped(ac.UID):
		return access{}, checkFailed("the broker's user is unknown in this node's user namespace: run both in the same one")
	case parent.Mode()&fs.ModeSticky != 0 && ac.UID != os.Geteuid() && ac.UID != parentUID:
		return access{}, checkFailed("the broker could not rename this node's folders: remove the sticky bit from %s", filepath.Dir(folder))
	}
	return ac, nil
}

func ownerOf(info fs.FileInfo) (uid, gid int) {
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid)
}

// grant lets the broker read and write a file or a folder that this node has created, whatever the umask.
func (ac access) grant(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}

	uid, gid := ownerOf(info)
	mode := ac.Mode
	if !info.IsDir() {
		mode &^= 0o111
	}
	if err := f.Chmod(mode); err != nil || uid == ac.UID {
		return err
	}

	// Only root tries chown, because a seccomp filter may kill other users for it. Root in a container may lack the capability.
	if uid == 0 && f.Chown(ac.UID, ac.GID) == nil {
		return nil
	}

	// Group permissions are a fallback in case the directory is later copied without its ACLs.
	mode &^= 0o070
	if gid == ac.GID {
		mode |= mode & 0o700 >> 3
	}
	broker := acl.Entry{Tag: acl.User, Rights: uint16(mode >> 6), ID: uint32(ac.UID)}
	if err := acl.Of(mode).With(broker).Write(f); err != nil {
		return fmt.Errorf("%w for user %d: %w", errNoACL, ac.UID, err)
	}
	return nil
}

var errNoACL = errors.New("cannot set a POSIX ACL")

// create makes a new file that the broker may write.
func (ac access) create(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := ac.grant(f); err != nil {
		return nil, errors.Join(err, f.Close(), remove(path))
	}
	return f, nil
}

// writeFile replaces a file without syncing it.
func (ac access) writeFile(path string, content []byte) error {
	if err := remove(path); err != nil {
		return err
	}
	f, err := ac.create(path)
	if err != nil {
		return err
	}

	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

func (ac access) grantPath(path string) error {
	f, err := open(path, os.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(ac.grant(f), f.Close())
}

// explainWriteError turns a write error into a message with advice, for Status.
func explainWriteError(err error) string {
	where := ""
	cause := err
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		where = " in " + filepath.Dir(pathErr.Path)
		cause = pathErr.Err // omit the file's name, which differs every time
	}

	advice := ""
	switch {
	case errors.Is(err, errNoACL):
		advice = ": run the node as the broker's user, or use a file system with ACLs"
	case errors.Is(err, syscall.EROFS):
		advice = ": mount it writable for this node, or add it to the unit's ReadWritePaths"
	case errors.Is(err, fs.ErrPermission):
		advice = ": let this node's user write to the log directory"
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		advice = ": free space on that disk"
	}
	return fmt.Sprintf("cannot write segment files%s (%v)%s", where, cause, advice)
}
