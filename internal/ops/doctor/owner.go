package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"lockstep/internal/sys/shell"
)

// ownerCheck finds the files in dir that a node has left behind when root ran it in place of its user.
func ownerCheck(dataDir, dir string) Check {
	return Check{"files of root", func(ctx context.Context) []Finding {
		identity, err := os.Stat(filepath.Join(dataDir, "identity.json"))
		if errors.Is(err, fs.ErrNotExist) { // the node has never started
			return nil
		}
		if err != nil {
			return unknown(nodeUserAdvice, "the node's user is not known: %v", err)
		}
		if ownerOf(identity) == 0 { // root is the node's user
			return nil
		}

		owner := strconv.Itoa(ownerOf(identity))
		if account, err := user.LookupId(owner); err == nil {
			owner = account.Username
		}
		return rootFileFindings(ctx, os.DirFS(dir), dir, owner)
	}}
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

func rootFileFindings(ctx context.Context, files fs.FS, dir, owner string) []Finding {
	name, err := firstRootFile(ctx, files)
	if err != nil {
		return unknown("run sudo find "+shell.Quote(dir)+" -user root", "not all files in %s were examined: %v", dir, err)
	}
	if name == "" {
		return ok("no file in %s is writable only for root", dir)
	}
	return []Finding{{Severity: Warning, What: fmt.Sprintf("%q belongs to root, and the node's data belongs to the user %s", filepath.Join(dir, name), owner),
		Why: "that user cannot write such files, and lockstep serve refuses to run as root on another user's data_dir",
		Next: fmt.Sprintf("run sudo chown -R %s; if a container runs the node as root, give root that directory instead",
			shell.Quote(owner, dir))}}
}

// firstRootFile returns a file that only root may write, or "". Some network file systems show root as the owner of files that
// everyone may write.
func firstRootFile(ctx context.Context, files fs.FS) (first string, err error) {
	if _, err := fs.Stat(files, "."); err != nil {
		return "", err
	}

	err = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if name == "." { // it may be a mount point
			return err
		}
		if isForeign(entry.Name()) && entry.IsDir() {
			return fs.SkipDir
		}
		if isForeign(entry.Name()) {
			return nil
		}

		info, errInfo := entry.Info()
		if err = errors.Join(err, errInfo); errors.Is(err, fs.ErrNotExist) { // the running node has deleted it
			return nil
		}
		if err != nil {
			return err
		}
		if ownerOf(info) == 0 && info.Mode()&0o022 == 0 {
			first = name
			return fs.SkipAll
		}
		return ctx.Err()
	})
	return first, err
}

// isForeign is true for what the file system keeps in a directory, and for the file with which doctor measures fsync.
func isForeign(name string) bool { return name == "lost+found" || strings.HasPrefix(name, ".") }
