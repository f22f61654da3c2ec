package setup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// chownTree gives a broker's user the files in its storage that this process's user owns.
func chownTree(dir string, to account) error {
	if info, err := os.Stat(dir); err != nil || ownerOf(info).uid == to.uid && formattedFor(dir, to) {
		return err
	}
	return chownFiles(dir, to, isOwnUser)
}

// formattedFor reports whether the user already owns the formatted storage, in which case the broker may be running.
func formattedFor(dir string, to account) bool {
	info, err := os.Stat(filepath.Join(dir, metaFile))
	return err == nil && ownerOf(info).uid == to.uid
}

func isOwnUser(owner account) bool { return owner.uid == os.Geteuid() }

// chownFiles changes the owner of dir and the files in it, if their present owner matches. It does not follow symlinks.
func chownFiles(dir string, to account, matches func(owner account) bool) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // nothing was written through it

	return fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := d.Info(); err != nil || !matches(ownerOf(info)) {
			return err
		}
		return root.Lchown(name, to.uid, to.gid)
	})
}

// giveToCaller gives a new output directory to the user who called sudo, who will copy its folders with scp.
func giveToCaller(dir string) error {
	uid, errUser := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, errGroup := strconv.Atoi(os.Getenv("SUDO_GID"))
	if throughSudo := errUser == nil && errGroup == nil; !throughSudo {
		return nil
	}
	return giveRootsFiles(dir, account{uid, gid})
}

// keepOwner gives the files that root has added to an output directory to that directory's owner.
func keepOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	return giveRootsFiles(dir, ownerOf(info))
}

func giveRootsFiles(dir string, to account) error {
	if os.Geteuid() != 0 || to.uid == 0 {
		return nil
	}
	if err := chownFiles(dir, to, isOwnUser); err != nil {
		return fmt.Errorf("%s is written, but only root can read all of it: %w; give it to your user with chown -R", dir, err)
	}
	return nil
}
