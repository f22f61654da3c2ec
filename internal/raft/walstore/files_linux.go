package walstore

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func openDirect(path string) (directWriter, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// syncData syncs the data, and as much about the file as is needed to read them.
func syncData(f *os.File) error {
	for {
		switch err := unix.Fdatasync(int(f.Fd())); {
		case err == nil:
			return nil
		case !errors.Is(err, unix.EINTR):
			return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
	}
}

// The remaining functions are hints to the kernel. Errors are ignored: they only make the log slower or larger.

func setReadAhead(f *os.File, on bool) {
	advice := unix.FADV_RANDOM
	if on {
		advice = unix.FADV_SEQUENTIAL
	}
	_ = unix.Fadvise(int(f.Fd()), 0, 0, advice)
}

func prefetch(f *os.File, at, n int64) { _ = unix.Fadvise(int(f.Fd()), at, n, unix.FADV_WILLNEED) }

func preferHugePage(p []byte) { _ = unix.Madvise(p, unix.MADV_HUGEPAGE) }

// releaseFrom frees the blocks from a position on. The file keeps its size, which is checked at the next start.
func releaseFrom(f *os.File, at int64) {
	if info, err := f.Stat(); err == nil && info.Size() > at {
		_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, info.Size()-at)
	}
}
