package fillers

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"lockstep/internal/segment"
	"lockstep/internal/sys/durable"
	"lockstep/kafkawire"
)

// filler is the position of a filler in a segment, and what replaces it.
type filler struct {
	at, size    int64
	replacement []byte // empty, unless the log ends with the filler or would start later without it
}

// maxFillerBytes is an upper bound on a filler's size, even after the log cleaner has rewritten it.
const maxFillerBytes = 16 << 20

// content is what a segment holds.
type content struct {
	fillers   []filler // those that must change
	batches   int
	first     kafkawire.Batch // the header of the first batch
	end       int64           // the offset after the last batch; 0 if there is none
	endsEmpty bool            // the log's last batch is a filler that is, or becomes, an empty batch
}

// find scans a segment's batch headers for fillers. Like Kafka, it stops at the first invalid batch. endsLog says that no later
// segment has a batch.
func find(ctx context.Context, f io.ReaderAt, size int64, endsLog bool) (c content, err error) {
	var last kafkawire.Batch // nil unless the last batch so far is a filler
	s := segment.NewScanner(f, 0, size)
	for ctx.Err() == nil && s.Next() {
		if c.batches == 0 {
			c.first = bytes.Clone(s.Header)
		}
		c.batches++
		c.end = s.LastOffset() + 1
		last = nil
		if s.Size > maxFillerBytes || !s.Header.MayBeFiller() && s.Header.Count() != 0 {
			continue
		}

		raw, err := s.AppendBatch(nil)
		if err != nil {
			return content{}, err
		}
		b, _, err := kafkawire.ParseBatch(raw)
		if err == nil && b.ChecksumOK() && b.IsOrWasFiller() {
			c.fillers = append(c.fillers, filler{at: s.At, size: s.Size})
			last = b
		}
	}

	if endsLog && last != nil {
		end := &c.fillers[len(c.fillers)-1]
		end.replacement = kafkawire.AppendLogEnd(nil, last)
		c.endsEmpty = kafkawire.Batch(end.replacement).Count() == 0
		if bytes.Equal(end.replacement, last) {
			c.fillers = c.fillers[:len(c.fillers)-1]
		}
	}
	return c, errors.Join(s.Err(), context.Cause(ctx))
}

// laterSegments is what is known of the segments that follow one in its partition.
type laterSegments struct {
	next        string // the path of the first of them; empty if there is none
	nextEnd     int64  // its content.end
	haveBatches bool
	endsEmpty   bool // as in content
}

// removeFrom removes the fillers from the segment before l, and adds that segment to l. The indexes are deleted before a segment is
// replaced, so that after a crash Kafka rebuilds them for whichever version of it exists.
func (l *laterSegments) removeFrom(ctx context.Context, path string, startsLog bool) (removed int, err error) {
	base, err := segment.BaseOffset(path)
	if err != nil {
		return 0, err
	}
	old, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer old.Close()
	info, err := old.Stat()
	if err != nil {
		return 0, err
	}
	c, err := find(ctx, old, info.Size(), !l.haveBatches)
	if err != nil {
		return 0, err
	}

	later := *l
	found := c.fillers
	*l = laterSegments{next: path, nextEnd: c.end, haveBatches: later.haveBatches || c.batches > 0, endsEmpty: later.endsEmpty || c.endsEmpty}
	switch {
	case len(found) == 0:
		return 0, nil
	case len(found) < c.batches || !later.haveBatches: // a batch remains

	// No empty segment may remain, because Kafka's lookup by timestamp would end in it.
	case segment.Extent{Base: base, End: later.nextEnd}.CanIndex():
		// The next segment takes this one's name, so these offsets stay in range for as long as its records are retained.
		l.nextEnd = later.nextEnd
		if err := removeIndexes(later.next, segment.TxnIndexSuffix); err != nil {
			return 0, err
		}
		return len(found), replace(path, later.next)
	case startsLog:
		// Without its first segment the log would start later, and a consumer that waits here would be out of range.
		producer := max(c.first.ProducerID(), ^c.first.ProducerID()) // it may be masked
		found[0].replacement = segment.Marker(c.first.BaseOffset(), info.ModTime().UnixMilli(), producer, c.first.ProducerEpoch())
	default:
		*l = later
		return len(found), removeSegment(path)
	}

	rewritten := path + ".lockstep" // Kafka ignores such a name
	if err := write(rewritten, old, info, found); err != nil {
		return 0, errors.Join(err, remove(rewritten))
	}
	return len(found), replace(path, rewritten)
}

// replace puts a file in the place of a segment.
func replace(path, with string) error {
	if err := removeIndexes(path); err != nil {
		return err
	}
	if err := os.Rename(with, path); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}

// removeSegment deletes a segment. Kafka reads past the offsets between two segments.
func removeSegment(path string) error {
	if err := removeIndexes(path, segment.TxnIndexSuffix); err != nil {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}

// removeIndexes deletes a segment's offset and time indexes, and its files with the further suffixes. Kafka then builds all indexes
// of the segment again.
func removeIndexes(path string, more ...string) error {
	for _, suffix := range append([]string{segment.IndexSuffix, segment.TimeIndexSuffix}, more...) {
		if err := remove(strings.TrimSuffix(path, segment.LogSuffix) + suffix); err != nil {
			return err
		}
	}
	return durable.Sync(filepath.Dir(path))
}

// write copies a segment without its fillers. It preserves the modification time, which retention may use.
func write(path string, old io.ReaderAt, like fs.FileInfo, found []filler) error {
	if err := remove(path); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, like.Mode().Perm())
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(f, 1<<20)
	at := int64(0)
	for _, one := range append(found, filler{at: like.Size()}) {
		if _, err = io.CopyN(w, io.NewSectionReader(old, at, one.at-at), one.at-at); err != nil {
			break
		}
		_, _ = w.Write(one.replacement) // Flush returns the error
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
