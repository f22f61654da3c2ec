package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// returnToOwner gives the files of root in dir to the owner of dir. After sudo lockstep recover, the node's user could not
// open them otherwise. It follows no link.
func returnToOwner(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // it buffers nothing

	info, err := root.Stat(".")
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}

	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		if info.IsDir() && name == "lost+found" {
			return fs.SkipDir
		}

		// A file with a second name may be one from elsewhere.
		file := info.Sys().(*syscall.Stat_t)
		if file.Uid != 0 || !info.IsDir() && file.Nlink > 1 {
			return nil
		}
		return root.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}

// checkDataDirOwner keeps root from running another user's node, which could not open the new files afterwards. Any other user is
// stopped by the files' permissions, or shares them through a group on purpose.
func checkDataDirOwner(dir string, uid int) error {
	info, err := os.Stat(filepath.Join(dir, "identity.json"))
	if err != nil {
		info, err = os.Stat(dir)
	}
	if err != nil || uid != 0 { // the node creates a missing directory, and reports other errors
		return nil
	}

	owner := strconv.FormatUint(uint64(info.Sys().(*syscall.Stat_t).Uid), 10)
	if owner == "0" {
		return nil
	}
	if account, err := user.LookupId(owner); err == nil {
		owner = account.Username
	}
	return fmt.Errorf("data_dir %s belongs to the user %s, who could not open the files that root writes: run sudo systemctl start lockstep, "+
		"or run this command as that user", dir, owner)
}
