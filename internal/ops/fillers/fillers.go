// Package fillers empties the fillers (batches that stand in for offsets without records) in the log directory of a
// stopped Apache Kafka broker, for use without Lockstep. No request can do that: a broker accepts no empty batch,
// and its cleaner skips the newest segment and topics that are not compacted.
//
// An emptied batch keeps its offsets, and is what the cleaner itself leaves. Kafka builds the indexes
// of a segment again if they are missing.
package fillers

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"lockstep/internal/sys/durable"
	"lockstep/kafkawire"
)

// Result is what was done in one directory.
type Result struct {
	Dir      string `json:"dir"`
	Segments int    `json:"segments"` // that were written again
	Fillers  int    `json:"fillers"`
}

// ErrRunning is returned while the broker has the directory.
var ErrRunning = errors.New("the broker still runs: stop its node, then the broker")

// Empty empties every filler below one of the broker's log.dirs. It may be interrupted and repeated.
// progress gets the number of finished segments.
func Empty(ctx context.Context, dir string, progress func(done, total int)) (Result, error) {
	r := Result{Dir: dir}
	if _, err := os.Stat(filepath.Join(dir, "meta.properties")); err != nil {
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

// lock takes the lock that a running broker holds, so none starts meanwhile.
func lock(dir string) (unlock func(), err error) {
	path := filepath.Join(dir, ".lock")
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
			case ".log":
				segments = append(segments, name)
			case ".swap": // it would replace segments at the next start
				return nil, fmt.Errorf("the broker was stopped while it replaced segments (%s): start it, stop it again, and repeat this", name)
			}
		}
	}
	return segments, nil
}

// filler is the position of one in a segment.
type filler struct {
	at, size int64
	emptied  []byte
}

// maxFillerBytes is more than a filler has, also after the cleaner.
const maxFillerBytes = 16 << 20

// find reads the headers of a segment. It ends at the first thing that is no batch, as Kafka does.
func find(ctx context.Context, f io.ReaderAt, size int64) (found []filler, err error) {
	const lengthAt, lengthEnd = 8, 12
	header := make(kafkawire.Batch, kafkawire.BatchHeaderLen)
	for at := int64(0); at+int64(len(header)) <= size && ctx.Err() == nil; {
		if _, err := f.ReadAt(header, at); err != nil {
			return nil, err
		}
		n := lengthEnd + int64(int32(binary.BigEndian.Uint32(header[lengthAt:])))
		if n <= lengthEnd || at+n > size {
			break
		}
		if n >= int64(len(header)) && n <= maxFillerBytes && header.MayBeFiller() {
			raw := make([]byte, n)
			if _, err := f.ReadAt(raw, at); err != nil {
				return nil, err
			}
			if b, _, err := kafkawire.ParseBatch(raw); err == nil && b.ChecksumOK() && b.IsFiller() {
				found = append(found, filler{at, n, emptied(b)})
			}
		}
		at += n
	}
	return found, context.Cause(ctx)
}

// emptied returns a filler without records. It stays in its transaction: Kafka cannot load a log in
// which a producer with an open transaction writes outside it.
func emptied(b kafkawire.Batch) []byte {
	empty := kafkawire.AppendEmptied(nil, b)
	if b.IsTransactional() {
		kafkawire.MarkTransactional(empty)
	}
	return empty
}

// emptySegment replaces a segment if it has fillers. The indexes go first: after a crash Kafka then builds
// them for whichever segment is there.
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
	base, dir := strings.TrimSuffix(path, ".log"), filepath.Dir(path)
	if err := errors.Join(remove(base+".index"), remove(base+".timeindex"), durable.SyncDir(dir)); err != nil {
		return 0, err
	}
	if err := os.Rename(next, path); err != nil {
		return 0, err
	}
	return len(found), durable.SyncDir(dir)
}

// write writes a segment with the fillers emptied. Retention may go by the file's time, so that stays.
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
	return errors.Join(err, w.Flush(), ownLike(f, like), os.Chtimes(path, like.ModTime(), like.ModTime()), f.Sync(), f.Close())
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
