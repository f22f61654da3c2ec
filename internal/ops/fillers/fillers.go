// Package fillers removes the fillers from the log directory of a stopped Apache Kafka broker, so that it can be used without
// Lockstep. No Kafka request can do that: the log cleaner skips the active segment, and topics that are not compacted.
//
// The logs get the shapes that clients see through a node (kafkawire/withoutfillers.go): a filler becomes a gap in the offsets, and
// the last batch of a log becomes a marker or an empty batch. Kafka rebuilds missing segment indexes.
package fillers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lockstep/internal/segment"
)

// Result is what was done in one directory.
type Result struct {
	Dir      string `json:"dir"`
	Segments int    `json:"segments"` // that were written again
	Fillers  int    `json:"fillers"`
	// EndEmpty names the partitions whose logs end in an empty batch that was a filler. kafka-go cannot read that.
	EndEmpty []string `json:"end_in_empty_batch,omitempty"`
}

// ErrRunning is returned while a broker holds the directory's lock.
var ErrRunning = errors.New("the broker still runs: stop its node, then the broker")

// Remove removes every filler from one of the broker's log.dirs. It is safe to interrupt and rerun. progress receives the number of
// finished segments.
func Remove(ctx context.Context, dir string, progress func(done, total int)) (Result, error) {
	r := Result{Dir: dir}
	if _, err := os.Stat(filepath.Join(dir, segment.MetaProperties)); err != nil {
		return r, fmt.Errorf("%s is not one of Kafka's log.dirs: %w", dir, err)
	}
	unlock, err := lock(dir)
	if err != nil {
		return r, fmt.Errorf("lock %s: %w", dir, err)
	}
	defer unlock()
	segments, err := segmentsOf(dir)
	if err != nil {
		return r, err
	}
	var later laterSegments
	for done, path := range segments {
		progress(done, len(segments))
		if filepath.Dir(path) != filepath.Dir(later.next) {
			later = laterSegments{}
		}
		named := later.endsEmpty
		startsLog := done == len(segments)-1 || filepath.Dir(segments[done+1]) != filepath.Dir(path)
		n, err := later.removeFrom(ctx, path, startsLog)
		if err != nil {
			return r, fmt.Errorf("segment %s: %w", path, err)
		}
		r.Fillers += n
		r.Segments += min(n, 1)
		if later.endsEmpty && !named {
			r.EndEmpty = append(r.EndEmpty, filepath.Base(filepath.Dir(path)))
		}
	}
	slices.Sort(r.EndEmpty)
	return r, nil
}

// lock takes Kafka's directory lock, so that no broker starts meanwhile.
func lock(dir string) (unlock func(), err error) {
	path := filepath.Join(dir, segment.LockFile)
	_, missing := os.Stat(path)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES) {
		err = ErrRunning
	}
	if err == nil && missing != nil { // it may stay behind, and the broker must be able to open it
		var of fs.FileInfo
		if of, err = os.Stat(dir); err == nil {
			err = ownLike(f, of)
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil // nothing was written
}

func ownLike(f *os.File, other fs.FileInfo) error {
	if owner, ok := other.Sys().(*syscall.Stat_t); ok && int(owner.Uid) != os.Geteuid() {
		return f.Chown(int(owner.Uid), int(owner.Gid))
	}
	return nil
}

// segmentsOf lists the segments of all partitions, each partition's from its last to its first.
func segmentsOf(dir string) (segments []string, err error) {
	partitions, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, p := range partitions {
		path := filepath.Join(dir, p.Name())
		if info, err := os.Stat(path); err != nil || !info.IsDir() || p.Name() == "lost+found" {
			continue
		}
		files, err := os.ReadDir(path)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			switch name := filepath.Join(path, f.Name()); filepath.Ext(name) {
			case segment.LogSuffix:
				segments = append(segments, name)
			case segment.SwapSuffix: // it would replace segments at the next start
				return nil, fmt.Errorf("the broker was stopped while it replaced segments (%s): start it, stop it again, and repeat this", name)
			}
		}
	}
	slices.Reverse(segments)
	return segments, nil
}
