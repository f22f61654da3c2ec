package saved

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"lockstep/fsm/partlog"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Fewer records may be lost than an operator accepted: a node returns, a new broker gets the Raft entries after all, or a rebuild
// saves the same batches. The outcome is known once the local broker serves the partition again. Prune then writes a new entry
// without the batches that are on the broker or in another entry, and deletes the old entry. After a crash between these two
// steps, the new entry counts as another entry, so no batch is kept twice.

// batchKey identifies a batch by its offset and its records. The offset alone is not enough, because an offset that was inferred
// from a Raft log may be wrong.
type batchKey struct {
	offset, timestamp int64
	records           [sha256.Size]byte
}

func keyOf(b kafkawire.Batch) batchKey {
	return batchKey{b.BaseOffset(), b.BaseTimestamp(), sha256.Sum256(b[kafkawire.BatchHeaderLen:])}
}

// KeepPruning calls Prune until ctx ends. The interval is short, so that Prune sees the broker's log before retention or
// compaction changes it.
func (s *Store) KeepPruning(ctx context.Context, describe func(id uint64) (Topic, bool)) {
	for watch.Pause(ctx, countEvery) {
		for topic, err := range s.Prune(ctx, describe) {
			s.cfg.Logger.Debug("cannot compare the saved records of a loss with the broker yet", "topic", topic, "error", err)
		}
	}
}

// Prune drops the saved batches of accepted losses that were not lost after all. For each topic that it cannot check yet, it
// returns the reason.
func (s *Store) Prune(ctx context.Context, describe func(id uint64) (Topic, bool)) map[string]error {
	s.pruning.Lock()
	defer s.pruning.Unlock()

	waiting := make(map[string]error)
	for _, e := range s.where(Entry.awaitsPruning) {
		t, exists := describe(e.Loss.TP.Topic)
		if !exists {
			continue
		}
		if err := s.prune(ctx, e, &t); err != nil {
			waiting[e.Topic] = fmt.Errorf("partition %d: %w", e.Partition, err)
		}
	}
	return waiting
}

func (e Entry) awaitsPruning() bool { return e.Loss != nil && e.Produced == 0 && e.InDoubt == nil }

// where returns the entries that match, the oldest first.
func (s *Store) where(match func(Entry) bool) (some []Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		if match(e) {
			some = append(some, e)
		}
	}

	slices.SortFunc(some, func(a, b Entry) int { return a.Saved.Compare(b.Saved) })
	return some
}

func (s *Store) prune(ctx context.Context, e Entry, t *Topic) error {
	if p, _ := t.Partition(e.Partition); p.Served < e.Loss.To {
		return errors.New("this node does not serve it yet")
	}
	if !s.commandMu.TryLock() {
		return errors.New("another command is working on this node's saved records")
	}
	defer s.commandMu.Unlock()
	if s.where(func(now Entry) bool { return now.ID == e.ID && now.awaitsPruning() }) == nil {
		return nil
	}

	tp := e.Loss.TP
	start, end, err := t.Broker.LogEnd(ctx, t.Name, tp.Partition)
	if err != nil {
		return err
	}
	served := &servedBatches{log: partitionSearch{comparison: comparison{topic: t, tp: tp}}, next: start, end: end}
	elsewhere := s.savedElsewhere(e)

	rest := s.Collect()
	defer rest.Close()
	rest.begin(tp, Entry{Topic: e.Topic, Partition: e.Partition})
	err = s.readFile(e, eachBatch, func(b kafkawire.Batch) error {
		key := keyOf(b)
		has, err := served.has(ctx, key)
		if err != nil || !b.IsControl() && (has || elsewhere[key]) {
			return err
		}
		return rest.Add(tp, b)
	})
	if err != nil {
		return err
	}

	left, err := rest.Commit(tp)
	if err != nil {
		return err
	}
	s.cfg.Logger.Info("compared the saved records of a loss with the broker", "topic", e.Topic, "partition", e.Partition, "records", e.Records, "kept", left.Records)
	return s.remove(e.ID)
}

// savedElsewhere returns the batches that the partition's other entries will produce.
func (s *Store) savedElsewhere(e Entry) map[batchKey]bool {
	keys := make(map[batchKey]bool)
	for _, other := range s.where(func(o Entry) bool { return o.Loss == nil && o.Topic == e.Topic && o.Partition == e.Partition }) {
		// A damaged file replaces nothing.
		_ = s.readFile(other, eachCommitted, func(b kafkawire.Batch) error {
			keys[keyOf(b)] = true
			return nil
		})
	}
	return keys
}

func (s *Store) readFile(e Entry, each func(io.ReaderAt, int64, func(kafkawire.Batch) error) error, visit func(kafkawire.Batch) error) error {
	path := s.path(e.ID, logFile)
	if err := e.checkPrefixOf(path); err != nil {
		return err
	}

	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return each(file, e.Bytes, visit)
}

// servedBatches looks up batches on the local broker, by ascending offset.
type servedBatches struct {
	log       partitionSearch
	next, end int64
	read      map[batchKey]bool // the last response, which ends at next
}

func (s *servedBatches) has(ctx context.Context, key batchKey) (bool, error) {
	if key.offset < s.next || key.offset >= s.end {
		return s.read[key], nil
	}

	batches, err := s.log.batchesAt(ctx, key.offset, s.end)
	s.read = make(map[batchKey]bool)
	for _, b := range batches {
		s.read[keyOf(b)] = true
		s.next = partlog.LastOffset(b) + 1
	}
	return s.read[key], err
}
