package loaded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"lockstep/internal/segment"
	"lockstep/internal/sys/acl"
	"lockstep/internal/sys/shell"
	"lockstep/internal/sys/words"
)

type owner struct{ uid, gid uint32 }

func ownerOf(info fs.FileInfo) owner {
	stat := info.Sys().(*syscall.Stat_t)
	return owner{stat.Uid, stat.Gid}
}

// folder is a partition's folder that the broker has loaded but does not own.
type folder struct {
	dir, name string
	broker    owner
}

// foldersIn returns the loaded folders in a log directory. The package comment explains how they are recognised.
func foldersIn(dir string) (folders []folder, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() || e.Name() == "lost+found" {
			continue
		}

		id, idErr := os.Lstat(filepath.Join(dir, e.Name(), segment.PartitionMetadata))
		info, infoErr := e.Info()
		if idErr != nil || infoErr != nil {
			err = firstRealError(err, idErr, infoErr)
			continue
		}

		if broker := ownerOf(id); broker.uid != ownerOf(info).uid && broker.uid != 0 {
			folders = append(folders, folder{dir, e.Name(), broker})
		}
	}
	return folders, firstRealError(err)
}

// firstRealError returns the first error that is not about a missing file. A running broker deletes and renames files at any time.
func firstRealError(errs ...error) error {
	for _, err := range errs {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// visit calls do for each file that the broker does not own, and then for the folder. name is relative to the log directory.
func (f folder) visit(do func(name string, info fs.FileInfo) error) error {
	entries, err := os.ReadDir(filepath.Join(f.dir, f.name))
	var names []string
	for _, e := range entries {
		if e.Type().IsRegular() {
			names = append(names, filepath.Join(f.name, e.Name()))
		}
	}

	for _, name := range append(names, f.name) {
		info, fileErr := os.Lstat(filepath.Join(f.dir, name))
		if fileErr == nil && ownerOf(info).uid != f.broker.uid {
			fileErr = do(name, info)
		}
		err = firstRealError(err, fileErr)
	}
	return err
}

func requiredRights(info fs.FileInfo) uint16 {
	if info.IsDir() {
		return 0o7
	}
	return 0o6
}

// mayWrite reports whether the broker may write a file. If fix is not nil, it is called to add a missing permission.
func (f folder) mayWrite(name string, info fs.FileInfo, fix func(name string, l acl.List) bool) (bool, error) {
	list, err := acl.Read(filepath.Join(f.dir, name), info.Mode())
	if err != nil {
		return true, err
	}

	needed := requiredRights(info)
	rights, hasEntry := list.Rights(acl.User, f.broker.uid)
	if rights&needed == needed {
		return true, nil
	}
	if fix != nil && int(ownerOf(info).uid) == os.Geteuid() && fix(name, list.With(acl.Entry{Tag: acl.User, Rights: needed, ID: f.broker.uid})) {
		return true, nil
	}

	switch {
	case hasEntry:
	case ownerOf(info).gid == f.broker.gid:
		rights, _ = list.Rights(acl.OwnGroup, 0)
	default:
		rights, _ = list.Rights(acl.Others, 0)
	}
	return rights&needed == needed, nil
}

// Report is the result of checking one log directory.
type Report struct {
	Dir           string
	Folders       int      // how many folders the broker has loaded but does not own
	DeniedFolders []string // those folders in which the broker lacks some write permission
	Broker        uint32   // the broker's user id, if Folders is not 0
	Err           error    // why some files could not be checked
}

// Examine checks a log directory without changing anything. The broker need not be running.
func Examine(dir string) Report { return examine(dir, nil) }

func examine(dir string, fix func(name string, l acl.List) bool) Report {
	folders, err := foldersIn(dir)
	r := Report{Dir: dir, Folders: len(folders), Err: err}
	for _, f := range folders {
		writable := true
		err := f.visit(func(name string, info fs.FileInfo) error {
			ok, err := f.mayWrite(name, info, fix)
			writable = writable && ok
			return err
		})

		r.Broker = f.broker.uid
		r.Err = firstRealError(r.Err, err)
		if !writable {
			r.DeniedFolders = append(r.DeniedFolders, f.name)
		}
	}
	return r
}

// Names lists the first few denied folders.
func (r Report) Names() string {
	const maxListed = 3
	return words.List(r.DeniedFolders, maxListed) + " in " + r.Dir
}

// Command returns a shell command that makes the broker the owner of its files. It needs root, and is safe while the broker runs.
func (r Report) Command() string {
	dir := strings.TrimSuffix(r.Dir, "/") + "/" // without the slash, chown would change only a symbolic link
	return fmt.Sprintf("chown -R %d %s", r.Broker, shell.Quote(dir))
}

// HandOver makes the broker's user the owner of the loaded folders in a log directory, and returns their number. It needs root,
// and can be repeated after an interruption.
func HandOver(dir string) (int, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer func() { _ = root.Close() }() // nothing was written through it

	folders, err := foldersIn(dir)
	for i, f := range folders {
		chown := func(name string, _ fs.FileInfo) error { return root.Lchown(name, int(f.broker.uid), int(f.broker.gid)) }
		if err := f.visit(chown); err != nil {
			return i, err
		}
	}
	return len(folders), err
}
