package spool

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/sys/durable"
)

const (
	// A Save begins a new segment if the last has segmentBytes. Space is freed by whole segments.
	segmentBytes = 16 << 20
	// bufferBytes is how much a Save keeps in memory, of all partitions.
	bufferBytes = 8 << 20
	// syncsAtOnce lets the file system commit many small files together.
	syncsAtOnce = 16
)

// Entries are a part of a committed Raft log.
type Entries struct {
	State *fsm.Group // before the first entry; Save applies the entries to it
	Last  uint64
	Entry func(index uint64) ([]byte, error) // nil for an entry without commands
}

// Partition is one whose batches are saved.
type Partition struct {
	TP fsm.TP
	// Start is its state before the entries, without what Truncations removed later; nil if its log is empty.
	Start       *fsm.Partition
	Truncations backlog.Truncations
}

// Save reads the entries once, and returns when the partitions' batches in them are on disk. After an error or a crash it may
// be repeated, also from an earlier entry.
func (s *Spool) Save(ctx context.Context, entries Entries, partitions []Partition) error {
	if len(partitions) == 0 {
		return nil
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}

	all := make(writers)
	for _, p := range partitions {
		w, err := s.continueAt(p, entries.State)
		if err != nil {
			return err
		}
		all[p.TP] = w
	}

	err := all.addEntries(ctx, entries)
	if err == nil {
		parent := filepath.Dir(s.dir) // both may be new
		err = errors.Join(all.sync(), durable.Sync(s.dir), durable.Sync(parent), durable.Sync(filepath.Dir(parent)))
	}
	if err != nil {
		all.undo()
		return err
	}

	for tp, w := range all {
		if w.added {
			s.set(tp, append(slices.Clone(w.earlier), w.seg))
		}
	}
	return nil
}

// continueAt returns a writer that continues a partition's spool at p.Start. It deletes the spooled batches beyond p.Start, or the
// partition's whole spool if the spool does not lead to p.Start.
func (s *Spool) continueAt(p Partition, state *fsm.Group) (*writer, error) {
	at := endOf(p.Start)
	had := s.get(p.TP)
	log, err := s.endingAt(p.TP, at)
	if err != nil {
		return nil, err
	}

	s.set(p.TP, log)
	if err := s.remove(had[len(log):]); err != nil {
		return nil, err
	}

	w := &writer{spool: s, truncations: p.Truncations}
	if last := len(log) - 1; last >= 0 && log[last].size < segmentBytes && log[last].onDisk() {
		w.earlier = log[:last]
		w.seg = log[last]
		w.sizeBefore = log[last].size
		return w, nil
	}

	w.earlier = log
	w.seg = segment{dir: s.dir, tp: p.TP, from: at, to: at}
	w.buffer = appendFrame(nil, nil, encodeState(p.Start, state))
	return w, nil
}

// writer appends to one partition's last segment. It keeps no file open, because there may be thousands.
type writer struct {
	spool       *Spool
	truncations backlog.Truncations
	earlier     []segment
	seg         segment
	sizeBefore  int64 // of seg, before this Save
	buffer      []byte
	added       bool
}

func (w *writer) add(item *fsm.Item) (err error) {
	if slices.ContainsFunc(w.truncations, func(t backlog.Truncation) bool { return item.Command.Before(t.Place()) && item.Base >= t.Offset }) {
		return nil
	}

	it := backlog.Committed(item)
	if before(&it) != w.seg.to {
		return fmt.Errorf("the batch at offset %d of %s does not continue the log that ends at %d", it.Base, item.TP, w.seg.to.offset)
	}

	if !w.added && w.seg.size == 0 { // listed while it is empty, so that the file is deleted if this Save fails
		w.spool.set(item.TP, append(slices.Clone(w.earlier), w.seg))
	}
	w.seg.to = after(&it)
	w.added = true
	w.buffer, err = appendItem(w.buffer, &it)
	return err
}

func (w *writer) write(final bool) error {
	if !w.added || len(w.buffer) == 0 && !final {
		return nil
	}

	file, err := os.OpenFile(w.seg.path(), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	n, err := file.WriteAt(w.buffer, w.seg.size)
	w.seg.size += int64(n)
	w.buffer = nil
	if err == nil && final {
		err = errors.Join(file.Truncate(w.seg.size), file.Sync())
	}
	return errors.Join(err, file.Close())
}

type writers map[fsm.TP]*writer

// undo frees the space of a Save that failed. It may have filled the disk, which the Raft log needs too.
func (all writers) undo() {
	for _, w := range all {
		if w.added {
			_ = os.Truncate(w.seg.path(), w.sizeBefore) // bytes that stay are never read
		}
	}
}

func (all writers) addEntries(ctx context.Context, entries Entries) error {
	buffered := 0
	for index := entries.State.Index + 1; index <= entries.Last && ctx.Err() == nil; index++ {
		n, err := all.addEntry(entries, index)
		if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}

		buffered += n
		if buffered < bufferBytes {
			continue
		}

		buffered = 0
		for _, w := range all {
			if err := w.write(false); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (all writers) addEntry(entries Entries, index uint64) (bytes int, err error) {
	data, err := entries.Entry(index)
	if err != nil || data == nil {
		return 0, err
	}

	applied, err := entries.State.Apply(index, data)
	for i := 0; i < len(applied.Items) && err == nil; i++ {
		item := &applied.Items[i]
		if w := all[item.TP]; w != nil {
			bytes += len(item.Batch)
			err = w.add(item)
		}
	}
	return bytes, err
}

func (all writers) sync() error {
	var syncs errgroup.Group
	syncs.SetLimit(syncsAtOnce)
	for _, w := range all {
		syncs.Go(func() error { return w.write(true) })
	}
	return syncs.Wait()
}
