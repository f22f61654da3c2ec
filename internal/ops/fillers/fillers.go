// Package fillers removes the records from fillers in the log directory of a stopped Apache Kafka broker, so that it can be
// used without Lockstep. No Kafka request can do that: a broker rejects empty batches, and its log cleaner skips the active
// segment and topics that are not compacted.
//
// An emptied batch keeps its offset range, like those that the log cleaner leaves. Kafka rebuilds missing segment indexes.
package fillers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"lockstep/internal/segment"
	"lockstep/internal/sys/durable"
	"lockstep/kafkawire"
)

// Result is what was done in one directory.
type Result struct {
	Dir      string `json:"dir"`
	Segments int    `json:"segments"` // that were written again
	Fillers  int    `json:"fillers"`
}

// ErrRunning is returned while a broker holds the directory's lock.
var ErrRunning = errors.New("the broker still runs: stop its node, then the broker")

// Empty empties every filler in one of the broker's log.dirs. It is safe to interrupt and rerun. progress receives the number of
// finished segments.
func Empty(ctx context.Context, dir string, progress func(done, total int)) (Result, error) {
	r := Result{Dir: dir}
	if _, err := os.Stat(filepath.Join(dir, segment.MetaProperties)); err != nil {
		return r, fmt.Errorf("%s is none of Kafka's log.dirs: %w", dir, err)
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
	for i, path := range segments {
		progress(i, len(segments))
		n, err := emptySegment(ctx, path)
		if err != nil {
			return r, fmt.Errorf("segment %s: %w", path, err)
		}
		r.Fillers, r.Segments = r.Fillers+n, r.Segments+min(n, 1)
	}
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

// segmentsOf lists the segments of all partitions.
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
	return segments, nil
}

// filler is the position of a filler batch in a segment, and its replacement.
type filler struct {
	at, size int64
	emptied  []byte
}

// maxFillerBytes is an upper bound on a filler's size, even after the log cleaner has rewritten it.
const maxFillerBytes = 16 << 20

// find scans a segment's batch headers for fillers. Like Kafka, it stops at the first invalid batch.
func find(ctx context.Context, f io.ReaderAt, size int64) (found []filler, err error) {
	s := segment.NewScanner(f, 0, size)
	for ctx.Err() == nil && s.Next() {
		if s.Size > maxFillerBytes || !s.Header.MayBeFiller() {
			continue
		}

		raw, err := s.AppendBatch(nil)
		if err != nil {
			return nil, err
		}
		b, _, err := kafkawire.ParseBatch(raw)
		if err == nil && b.ChecksumOK() && b.IsFiller() {
			found = append(found, filler{s.At, s.Size, emptied(b)})
		}
	}
	return found, errors.Join(s.Err(), context.Cause(ctx))
}

// emptied returns the filler without records. It keeps the transactional flag: Kafka cannot load a log in which a producer writes
// a non-transactional batch during an open transaction.
func emptied(b kafkawire.Batch) []byte {
	empty := kafkawire.AppendEmptied(nil, b)
	if b.IsTransactional() {
		kafkawire.MarkTransactional(empty)
	}
	return empty
}

// emptySegment rewrites a segment if it has fillers. It deletes the indexes before the rename, so that after a crash Kafka
// rebuilds them for whichever version of the segment exists.
func emptySegment(ctx context.Context, path string) (int, error) {
	old, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer old.Close()
	info, err := old.Stat()
	if err != nil {
		return 0, err
	}
	found, err := find(ctx, old, info.Size())
	if err != nil || len(found) == 0 {
		return 0, err
	}
	next := path + ".lockstep" // Kafka ignores such a name
	if err := write(next, old, info, found); err != nil {
		return 0, errors.Join(err, remove(next))
	}
	base, dir := strings.TrimSuffix(path, segment.LogSuffix), filepath.Dir(path)
	if err := errors.Join(remove(base+segment.IndexSuffix), remove(base+segment.TimeIndexSuffix), durable.SyncDir(dir)); err != nil {
		return 0, err
	}
	if err := os.Rename(next, path); err != nil {
		return 0, err
	}
	return len(found), durable.SyncDir(dir)
}

// write copies a segment with its fillers emptied. It preserves the modification time, which retention may use.
func write(path string, old io.ReaderAt, like fs.FileInfo, found []filler) error {
	if err := remove(path); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, like.Mode().Perm())
	if err != nil {
		return err
	}
	w, at := bufio.NewWriterSize(f, 1<<20), int64(0)
	for _, one := range append(found, filler{at: like.Size()}) {
		if _, err = io.CopyN(w, io.NewSectionReader(old, at, one.at-at), one.at-at); err != nil {
			break
		}
		_, _ = w.Write(one.emptied) // Flush returns the error
		at = one.at + one.size
	}
	return errors.Join(err, w.Flush(), ownLike(f, brokersFile(path, like)), os.Chtimes(path, like.ModTime(), like.ModTime()), f.Sync(), f.Close())
}

// brokersFile returns a file beside path that belongs to the broker's user. A segment that a node has written may not.
func brokersFile(path string, otherwise fs.FileInfo) fs.FileInfo {
	info, err := os.Stat(filepath.Join(filepath.Dir(path), segment.PartitionMetadata))
	if err != nil {
		return otherwise
	}
	return info
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
