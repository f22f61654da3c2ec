package walstore

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"
)

// raft-wal begins a new segment in two steps. The write that fills a segment seals it.
// Later a goroutine saves that, with the name of the next segment. This file handles failures
// and crashes between the two steps.

// rotation holds the error that prevented the next segment. raft-wal only logs it, and returns
// ErrSealed to the writer.
type rotation struct{ failed atomic.Pointer[error] }

func (r *rotation) remember(err error) error {
	if err != nil {
		r.failed.Store(&err)
	}
	return err
}

// cause adds the reason to an ErrSealed.
func (r *rotation) cause(err error) error {
	if failed := r.failed.Load(); failed != nil && errors.Is(err, wal.ErrSealed) {
		return fmt.Errorf("begin the next segment: %w", *failed)
	}
	return err
}

// finishRotation does the second step if the process was killed before it. Otherwise raft-wal
// opens the sealed segment for writing, and every write fails.
func finishRotation(meta types.MetaStore, filer *filer, segmentBytes int) error {
	s, err := meta.Load(filer.dir)
	if err != nil || len(s.Segments) == 0 {
		return err
	}
	tail := &s.Segments[len(s.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	w, err := filer.RecoverTail(*tail)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	last := w.LastIndex()
	sealed, indexStart, err := w.Sealed()
	if err = errors.Join(err, w.Close()); err != nil || !sealed {
		return err
	}
	tail.SealTime = time.Now()
	tail.MaxIndex = last
	tail.IndexStart = indexStart
	s.Segments = append(s.Segments, types.SegmentInfo{ID: s.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		SizeLimit: uint32(segmentBytes), Codec: wal.CodecBinaryV1, CreateTime: time.Now()})
	s.NextSegmentID++
	return meta.CommitState(s)
}
