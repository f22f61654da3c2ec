package main

import (
	"io/fs"
	"os"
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
