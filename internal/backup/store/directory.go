package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"lockstep/internal/sys/durable"
)

const (
	// tempSuffix ends the name of a file that is being written, or whose writer was killed.
	tempSuffix = ".unfinished"
	// maxConcurrentCalls limits the number of threads that a hung file system can block forever.
	maxConcurrentCalls = 32
)

type directory struct {
	root      string
	calls     chan struct{} // a token for each call in progress
	sync      func(dir string) error
	freeSpace func(dir string) int64 // nil means no limit
}

// NewDirectory returns a store in an existing directory. The directory is never created, because the backup would then go to the
// machine's own disk if a network share is not mounted.
func NewDirectory(root string) Store { return NewLimitedDirectory(root, nil) }

// NewLimitedDirectory is NewDirectory for a directory that may share a disk with the node or its broker. freeSpace returns how
// many bytes may still be written to a directory. Put fails for a larger object.
func NewLimitedDirectory(root string, freeSpace func(dir string) int64) Store {
	return &directory{root, make(chan struct{}, maxConcurrentCalls), durable.Sync, freeSpace}
}

// call runs do in a goroutine, and abandons it when ctx ends: a system call on a lost network share cannot be interrupted.
func call[T any](ctx context.Context, d *directory, do func() (T, error)) (none T, _ error) {
	select {
	case d.calls <- struct{}{}:
	case <-ctx.Done():
		return none, d.timeoutError(ctx)
	}
	var result T
	done := make(chan error, 1)
	go func() {
		defer func() { <-d.calls }()
		_, err := os.Stat(d.root)
		if err != nil {
			err = fmt.Errorf("backup.to: %w; create or mount that directory, for the node's user", err)
		} else {
			result, err = do()
		}
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, d.timeoutError(ctx)
	}
}

func (d *directory) timeoutError(ctx context.Context) error {
	return fmt.Errorf("%s does not respond: %w", d.root, context.Cause(ctx))
}

func (d *directory) file(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d *directory) Put(ctx context.Context, name string, data []byte) error {
	_, err := call(ctx, d, func() (bool, error) {
		if d.freeSpace != nil && d.freeSpace(d.root) < int64(len(data)) {
			return false, fmt.Errorf("the disk of %s has less than twice disk.reserve free: add space, or move backup.to to another disk", d.root)
		}

		file := d.file(name)
		if err := os.MkdirAll(filepath.Dir(file), 0o750); err != nil {
			return false, err
		}
		if err := durable.WriteVia(file+tempSuffix, file, data, os.O_EXCL, 0o640); err != nil {
			_ = os.Remove(file + tempSuffix) // it may not exist
			return false, err
		}
		// Sync every ancestor, even if it existed: the call that created it may still be running, or may have failed.
		for folder := path.Dir(name); ; folder = path.Dir(folder) {
			if err := d.sync(d.file(folder)); err != nil || folder == "." {
				return true, err
			}
		}
	})
	return err
}

func (d *directory) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	return call(ctx, d, func() ([]byte, error) {
		f, err := os.Open(d.file(name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, ErrNotFound
		} else if err != nil {
			return nil, wrapFileError(err)
		}
		defer f.Close()
		data := make([]byte, length)
		n, err := f.ReadAt(data, offset)
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return data[:n], wrapFileError(err)
	})
}

// wrapFileError wraps errors that indicate a damaged file in ErrUnreadable. call has checked the directory, so the store itself works.
func wrapFileError(err error) error {
	if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EISDIR) {
		return fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	return err
}

// List reads a folder in steps, so that its memory does not grow with the number of objects.
func (d *directory) List(ctx context.Context, folder string, visit func(string, int64)) error {
	f, err := call(ctx, d, func() (*os.File, error) {
		f, err := os.Open(d.file(folder))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return f, err
	})
	if f == nil {
		return err
	}
	var readMu sync.Mutex // an abandoned Readdir may still be running, and panics if its file is closed
	defer func() {
		if readMu.TryLock() {
			defer readMu.Unlock()
			f.Close()
		} // else the garbage collector closes it
	}()
	for {
		infos, err := call(ctx, d, func() ([]fs.FileInfo, error) {
			readMu.Lock()
			defer readMu.Unlock()
			return f.Readdir(1000)
		})
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) { // the folder may have been deleted meanwhile
			return nil
		} else if err != nil {
			return err
		}
		for _, info := range infos {
			switch name := path.Join(folder, info.Name()); {
			case name == "lost+found" || strings.HasSuffix(name, tempSuffix):
			case !info.IsDir():
				visit(name, info.Size())
			default:
				if err := d.List(ctx, name, visit); err != nil {
					return err
				}
			}
		}
	}
}

func (d *directory) Delete(ctx context.Context, name string) error {
	_, err := call(ctx, d, func() (bool, error) {
		if err := os.Remove(d.file(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
		if folder := path.Dir(name); folder != "." { // keep the root, which is never recreated
			removeIfOnlyTempFiles(d.file(folder))
		}
		return true, nil
	})
	return err
}

// removeIfOnlyTempFiles removes a folder that is empty except for a few temporary files. A failure is harmless.
func removeIfOnlyTempFiles(dir string) {
	f, err := os.Open(dir)
	if err != nil {
		return
	}
	defer f.Close()
	names, _ := f.Readdirnames(16)
	if slices.ContainsFunc(names, func(name string) bool { return !strings.HasSuffix(name, tempSuffix) }) {
		return
	}
	for _, name := range names {
		_ = os.Remove(filepath.Join(dir, name))
	}
	_ = os.Remove(dir)
}
