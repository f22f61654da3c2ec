package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// ErrStopped ends a write that was waiting for the files when the node stopped.
var ErrStopped = errors.New("the node stops while files of data_dir are missing")

// Config describes a Watch.
type Config struct {
	// Identity is the path of the identity file. It is regenerated instead of copied, because it records the inode of another file.
	Identity string
	// Recorded is the path of the file whose inode Identity records.
	Recorded string
	// SaveIdentity writes Identity. It is called last if either of the two was deleted, and must not call the Watch.
	SaveIdentity func() error
	// Removed reports whether the node has left its cluster, so that its files may stay deleted. It must not block, and may be nil.
	Removed func() bool
	// Room returns how many bytes the copies of deleted files may take on the disk of a directory. nil means no limit.
	Room func(dir string) int64

	Logger hclog.Logger
}

// Watch keeps a descriptor of each file that it is given. Any goroutine may call its methods.
type Watch struct {
	cfg Config
	ctx context.Context // cancels writes that are waiting

	problem    watch.Value[finding.Reason]
	lateWrites atomic.Uint64 // counts the writes that ended while there was a problem

	mu          sync.Mutex // guards what follows, and changes of problem
	files       map[string]*file
	overwritten string // the first file whose content was replaced; never cleared

	identityStale bool // the identity is missing, or records an earlier inode
}

// file is a file as the node has it open.
type file struct {
	*os.File
	opened os.FileInfo
	copy   *writtenCopy // nil unless it was written again
}

// New returns a Watch without files. Writes wait until ctx ends at the latest.
func New(ctx context.Context, cfg Config) *Watch {
	return &Watch{cfg: cfg, ctx: ctx, files: make(map[string]*file)}
}

// Add watches files that exist now, either all or none. They may grow, and must never shrink.
func (w *Watch) Add(paths ...string) error {
	for i, path := range paths {
		if err := w.add(path); err != nil {
			w.Remove(paths[:i]...)
			return fmt.Errorf("watch a file of data_dir: %w", err)
		}
	}
	return nil
}

func (w *Watch) add(path string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.files[path] != nil {
		return nil
	}

	f, err := os.Open(path)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	w.files[path] = &file{File: f, opened: info}
	return nil
}

// Remove stops watching files. Call it before the node itself deletes or replaces them.
func (w *Watch) Remove(paths ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range paths {
		if f := w.files[path]; f != nil {
			_ = f.Close() // it was only read
			delete(w.files, path)
		}
	}
}

// RemoveAll stops watching all files.
func (w *Watch) RemoveAll() {
	w.mu.Lock()
	paths := slices.Collect(maps.Keys(w.files))
	w.mu.Unlock()
	w.Remove(paths...)
}

// Problem returns why the node writes nothing, or the zero value. It does not block.
func (w *Watch) Problem() finding.Reason { return w.problem.Get() }

// Write runs write once the files are in place. If they are found missing meanwhile, it does not return until they are back, so
// that the write is not acknowledged. An error is held back too, because it would end the process that may have the only copy.
func (w *Watch) Write(write func() error) error {
	if err := w.await(); err != nil {
		return err
	}
	err := write()
	if err != nil {
		w.scanNow()
	}
	if w.Problem().Text != "" {
		w.lateWrites.Add(1)
	}
	return cmp.Or(w.await(), err)
}

// maxAttempts bounds Retry while all watched files are in place.
const maxAttempts = 3

// Retry runs an idempotent operation that accesses a file by its path. If the path is not found, it waits while files are
// missing, and tries again. The operation's own file may be gone while all watched files are still in place, for example when a
// recursive deletion has just begun.
func (w *Watch) Retry(operation func() error) error {
	for attempt := 1; ; attempt++ {
		err := operation()
		if !errors.Is(err, fs.ErrNotExist) || attempt == maxAttempts {
			return err
		}

		w.scanNow()
		if err := w.await(); err != nil {
			return err
		}
	}
}

func (w *Watch) scanNow() {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, _ = w.scan() // Check reports a failed disk
}

// AwaitInPlace checks one watched file at once, and waits while files are missing. Call it before creating or deleting a file in
// the same directory, because the path may have been redirected to another directory since the last Check.
func (w *Watch) AwaitInPlace(path string) error {
	w.mu.Lock()
	f := w.files[path]
	w.mu.Unlock()
	if f != nil {
		if info, err := os.Stat(path); err != nil || !os.SameFile(info, f.opened) {
			w.scanNow()
		}
	}
	return w.await()
}

func (w *Watch) await() error {
	if watch.Until(w.ctx, w.problem.Changed, func(problem finding.Reason) bool { return problem.Text == "" }) {
		return nil
	}
	return ErrStopped
}

// NoteOverwritten records that the content of a file was replaced. Nothing can bring it back, so the problem never ends.
func (w *Watch) NoteOverwritten(path string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.overwritten == "" {
		w.overwritten = path
		w.reportOverwritten()
	}
}

func (w *Watch) reportOverwritten() {
	w.report(finding.WrongDataDir, "%s was overwritten while it ran", w.overwritten)
}

// Check looks at every file, and writes deleted ones again. While all are in place, it costs two stats for each. An error means
// that the disk has failed, and that the node must stop.
func (w *Watch) Check() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	deleted, err := w.scan()
	if deleted == nil {
		return err
	}
	if err := w.rewrite(deleted); err != nil {
		w.report(finding.DataDirDeleted, "%s deleted while it ran, and it cannot write them again: %v", describeFiles(deleted), err)
		return nil
	}
	w.report(finding.DataDirRewritten, "%s deleted while it ran, and it has written them again", describeFiles(deleted))
	return nil
}

// scan updates the problem, and returns the files to write again. It returns none if any missing file still exists under another
// name. Otherwise the node would continue in a second data_dir, and the first would become an outdated copy that looks current.
// An error leaves the problem as it was. The caller holds mu.
func (w *Watch) scan() (deleted []string, _ error) {
	var moved []string
	for _, path := range slices.Sorted(maps.Keys(w.files)) {
		switch state, err := w.files[path].stateAt(path); {
		case err != nil:
			return nil, err
		case state == fileShrunk:
			w.overwritten = cmp.Or(w.overwritten, path)
		case state == fileMoved:
			moved = append(moved, path)
		case state == fileDeleted:
			deleted = append(deleted, path)
		}
	}

	switch {
	case w.overwritten != "":
		w.reportOverwritten()
	case moved != nil && deleted != nil: // only this process has the deleted ones, so nothing may restart it
		w.report(finding.DataDirDeleted, "%s deleted while it ran, and it cannot write them again: %s was moved or has a hard link", describeFiles(deleted), moved[0])
	case moved != nil:
		w.report(finding.DataDirMoved, "%s moved or hidden while it ran", describeFiles(moved))
	case deleted == nil:
		w.report("", "")
	case w.Problem().Kind == finding.DataDirDeleted || w.Problem().Kind == finding.DataDirRewritten && w.allCopied(deleted):
		return deleted, nil
	default:
		w.report(finding.DataDirDeleted, "%s deleted while it ran, and it is writing them again", describeFiles(deleted))
		return deleted, nil
	}
	return nil, nil
}

// describeFiles returns the subject and verb of a sentence about the files.
func describeFiles(paths []string) string {
	return fmt.Sprintf("files of its data_dir, such as %s, were", paths[0])
}

// report sets the problem, and logs a change. The caller holds mu.
func (w *Watch) report(kind finding.Kind, format string, args ...any) {
	problem := finding.Because(kind, fmt.Sprintf(format, args...))
	if problem == w.Problem() {
		return
	}

	w.problem.Set(problem)
	if kind == "" {
		w.cfg.Logger.Info("the files of data_dir are back, so this node writes and votes again")
		return
	}
	w.cfg.Logger.Error("this node has stopped writing and voting", "reason", problem.Text, "next", finding.New(kind, "").Step())
}

// fileState is what has happened to a watched file.
type fileState int

const (
	fileInPlace fileState = iota
	fileShrunk
	fileMoved // or hidden: some directory still lists it
	fileDeleted
)

// stateAt compares the open file with its path. It returns any error that a move does not explain. For example, every stat fails
// with EIO after XFS has shut down.
func (f *file) stateAt(path string) (fileState, error) {
	found, pathErr := os.Stat(path)
	open, err := f.Stat()
	switch {
	case err != nil:
		return 0, err
	case open.Size() < f.opened.Size():
		return fileShrunk, nil
	case pathErr == nil && os.SameFile(found, open): // the open descriptor keeps the inode's number from being used again
		return fileInPlace, nil
	case open.Sys().(*syscall.Stat_t).Nlink == 0:
		return fileDeleted, nil
	case pathErr == nil, errors.Is(pathErr, fs.ErrNotExist), errors.Is(pathErr, syscall.ENOTDIR), errors.Is(pathErr, fs.ErrPermission):
		return fileMoved, nil
	}
	return 0, pathErr
}
