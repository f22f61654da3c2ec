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
)

// owner is a file's user and group.
type owner struct{ uid, gid uint32 }

func ownerOf(info fs.FileInfo) owner {
	stat := info.Sys().(*syscall.Stat_t)
	return owner{stat.Uid, stat.Gid}
}

// folder is a partition's folder that the broker has loaded, and does not own.
type folder struct {
	dir, name string
	broker    owner
}

// foldersIn lists a log directory. Only the broker writes a folder's topic id, so that file shows its user. A folder without one
// is still the node's to finish or remove.
func foldersIn(dir string) (folders []folder, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() || e.Name() == "lost+found" {
			continue
		}

		id, idErr := os.Lstat(filepath.Join(dir, e.Name(), segment.PartitionMetadata))
		info, infoErr := e.Info()
		if idErr != nil || infoErr != nil {
			err = firstOf(err, idErr, infoErr)
			continue
		}

		if broker := ownerOf(id); broker.uid != ownerOf(info).uid && broker.uid != 0 {
			folders = append(folders, folder{dir, e.Name(), broker})
		}
	}
	return folders, firstOf(err)
}

// firstOf ignores files that are gone: a running broker deletes and renames them at any time.
func firstOf(errs ...error) error {
	for _, err := range errs {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// visit calls do for what the broker does not own, with its path in the log directory. The folder itself comes last.
func (f folder) visit(do func(name string, info fs.FileInfo) error) error {
	entries, err := os.ReadDir(filepath.Join(f.dir, f.name))
	var names []string
	for _, e := range entries {
		if e.Type().IsRegular() {
			names = append(names, filepath.Join(f.name, e.Name()))
		}
	}

	for _, name := range append(names, f.name) {
		info, failed := os.Lstat(filepath.Join(f.dir, name))
		if failed == nil && ownerOf(info).uid != f.broker.uid {
			failed = do(name, info)
		}
		err = firstOf(err, failed)
	}
	return err
}

func neededFor(info fs.FileInfo) uint16 {
	if info.IsDir() {
		return 0o7
	}
	return 0o6
}

// mayWrite reports whether the broker may write a file, after an attempt to let it if mend is set.
func (f folder) mayWrite(name string, info fs.FileInfo, mend func(name string, l acl.List) bool) (bool, error) {
	list, err := acl.Read(filepath.Join(f.dir, name), info.Mode())
	if err != nil {
		return true, err
	}

	needed := neededFor(info)
	rights, named := list.Rights(acl.User, f.broker.uid)
	if rights&needed == needed {
		return true, nil
	}
	if mend != nil && int(ownerOf(info).uid) == os.Geteuid() && mend(name, list.With(acl.Entry{Tag: acl.User, Rights: needed, ID: f.broker.uid})) {
		return true, nil
	}

	switch {
	case named:
	case ownerOf(info).gid == f.broker.gid:
		rights, _ = list.Rights(acl.OwnGroup, 0)
	default:
		rights, _ = list.Rights(acl.Others, 0)
	}
	return rights&needed == needed, nil
}

// Report is what was found in one log directory.
type Report struct {
	Dir     string
	Folders int      // that the broker has loaded, and does not own
	Denied  []string // those of them that it may not write, or not all of their files
	Broker  uint32   // its user, if there are such folders
	Err     error    // not all could be looked at
}

// Examine looks at a log directory, and changes nothing. The broker need not run.
func Examine(dir string) Report { return examine(dir, nil) }

func examine(dir string, mend func(name string, l acl.List) bool) Report {
	folders, err := foldersIn(dir)
	r := Report{Dir: dir, Folders: len(folders), Err: err}
	for _, f := range folders {
		writable := true
		err := f.visit(func(name string, info fs.FileInfo) error {
			ok, err := f.mayWrite(name, info, mend)
			writable = writable && ok
			return err
		})

		r.Broker, r.Err = f.broker.uid, firstOf(r.Err, err)
		if !writable {
			r.Denied = append(r.Denied, f.name)
		}
	}
	return r
}

// Names lists the first of the denied folders.
func (r Report) Names() string {
	const named = 3
	if len(r.Denied) > named {
		return fmt.Sprintf("%s and %d more in %s", strings.Join(r.Denied[:named], ", "), len(r.Denied)-named, r.Dir)
	}
	return strings.Join(r.Denied, ", ") + " in " + r.Dir
}

// Command gives the broker its files for good. It needs root, and the broker may run.
func (r Report) Command() string {
	dir := strings.TrimSuffix(r.Dir, "/") + "/" // or chown would change only a link
	if strings.ContainsFunc(dir, needsQuotes) {
		dir = "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
	}
	return fmt.Sprintf("chown -R %d %s", r.Broker, dir)
}

func needsQuotes(c rune) bool {
	isPlain := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.ContainsRune("_./+-", c)
	return !isPlain
}

// HandOver gives the loaded folders of a log directory to the broker's user, and returns how many there were. It needs root.
// After an interruption it continues.
func HandOver(dir string) (int, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer func() { _ = root.Close() }() // nothing was written through it

	folders, err := foldersIn(dir)
	for i, f := range folders {
		give := func(name string, _ fs.FileInfo) error { return root.Lchown(name, int(f.broker.uid), int(f.broker.gid)) }
		if err := f.visit(give); err != nil {
			return i, err
		}
	}
	return len(folders), err
}
