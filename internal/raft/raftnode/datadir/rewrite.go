package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/progress"
)

// Every acknowledged write ended before the deletion was noticed, and later ones wait. So copies of the files are what a crash at
// that moment would have left. A file that still changes, for example when its store is closed, is copied again.

// writtenCopy is a file that was written in the place of a deleted one.
type writtenCopy struct {
	info       os.FileInfo
	began      time.Time // by the file system's clock, which also stamps the original
	lateWrites uint64    // Watch.lateWrites when it began
}

// isAt reports whether the copy is at path, and nobody has changed it.
func (c *writtenCopy) isAt(path string) bool {
	if c == nil {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && os.SameFile(info, c.info) && info.Size() == c.info.Size() && info.ModTime().Equal(c.info.ModTime())
}

// allCopied reports whether each of the files has a copy in its place. The caller holds mu.
func (w *Watch) allCopied(paths []string) bool {
	return !slices.ContainsFunc(paths, func(path string) bool { return !w.files[path].copy.isAt(path) })
}

// rewrite brings the copies of deleted files up to date. It replaces only copies that it wrote itself, and does not mix its files
// with those of another data_dir. The caller holds mu.
func (w *Watch) rewrite(deleted []string) error {
	if w.cfg.Removed != nil && w.cfg.Removed() {
		return errors.New("the node was removed from the cluster")
	}

	for _, path := range deleted {
		if _, err := os.Lstat(path); err == nil && !w.files[path].copy.isAt(path) {
			return fmt.Errorf("a different file now exists at %s", path)
		}
	}

	outdated := slices.DeleteFunc(slices.Clone(deleted), w.isCurrent)
	if err := w.checkRoom(outdated); err != nil {
		return err
	}

	for _, path := range outdated {
		if path == w.cfg.Identity || path == w.cfg.Recorded {
			w.identityStale = true
		}
		if path == w.cfg.Identity {
			continue
		}
		if err := w.writeCopy(path); err != nil {
			return err
		}
	}
	return w.rewriteIdentity()
}

// checkRoom returns an error unless copies of all the files fit. The deleted files keep their space until the process ends, and the
// broker may share the disk. Copying only some of them would take space without saving the node.
func (w *Watch) checkRoom(paths []string) error {
	if w.cfg.Room == nil || len(paths) == 0 {
		return nil
	}

	var added, largestReplaced int64
	for _, path := range paths {
		f := w.files[path]
		info, err := f.Stat()
		if err != nil {
			return err
		}
		size := min(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*statBlock)
		if f.copy.isAt(path) {
			largestReplaced = max(largestReplaced, size) // each new copy frees the one that it replaces
		} else {
			added += size
		}
	}

	dir := filepath.Dir(paths[0])
	if err := makeDir(dir); err != nil {
		return err
	}
	if needed := added + largestReplaced; needed > w.cfg.Room(dir) {
		return fmt.Errorf("they need %s, which would use up disk.reserve", progress.Bytes(needed))
	}
	return nil
}

// statBlock is the unit of Stat_t.Blocks.
const statBlock = 512

func (w *Watch) isCurrent(path string) bool {
	f := w.files[path]
	if !f.copy.isAt(path) {
		return false
	}
	original, err := f.Stat()
	return path == w.cfg.Identity || err == nil && original.ModTime().Before(f.copy.began) && f.copy.lateWrites == w.lateWrites.Load()
}

// rewriteIdentity comes last, so that a start refuses a data_dir that was only partly written.
func (w *Watch) rewriteIdentity() error {
	if !w.identityStale {
		return nil
	}
	if err := makeDir(filepath.Dir(w.cfg.Identity)); err != nil {
		return err
	}
	if err := w.cfg.SaveIdentity(); err != nil {
		return err
	}

	info, err := os.Stat(w.cfg.Identity)
	if err != nil {
		return err
	}
	if f := w.files[w.cfg.Identity]; f != nil {
		f.copy = &writtenCopy{info: info}
	}
	w.identityStale = false
	return nil
}

func (w *Watch) writeCopy(path string) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}

	f := w.files[path]
	tmp := path + ".tmp"
	written := &writtenCopy{lateWrites: w.lateWrites.Load()}
	if err := written.fill(tmp, f); err != nil {
		_ = os.Remove(tmp) // to free its space; the next attempt would truncate it
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	f.copy = written
	return durable.Sync(filepath.Dir(path))
}

func (c *writtenCopy) fill(path string, from io.ReaderAt) (err error) {
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()

	empty, err := to.Stat()
	if err != nil {
		return err
	}
	c.began = empty.ModTime()

	if err := copySparse(to, from); err != nil {
		return err
	}
	if c.info, err = to.Stat(); err != nil {
		return err
	}
	return to.Sync()
}

// copyBlock is the unit in which a copy leaves out zeros.
const copyBlock = 64 << 10

// copySparse fills an empty file, and writes no blocks of zeros. A segment that was sealed by age is mostly a hole, so full copies
// could need many times the space of the originals.
func copySparse(to *os.File, from io.ReaderAt) error {
	block := make([]byte, copyBlock)
	zeros := make([]byte, copyBlock)
	for at := int64(0); ; at += copyBlock {
		n, readErr := from.ReadAt(block, at)
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return readErr
		}

		if !bytes.Equal(block[:n], zeros[:n]) {
			if _, err := to.WriteAt(block[:n], at); err != nil {
				return err
			}
		}
		if readErr != nil {
			return to.Truncate(at + int64(n))
		}
	}
}

// makeDir is os.MkdirAll, with new directories made durable.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	parent := filepath.Dir(dir)
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return durable.Sync(parent)
}
