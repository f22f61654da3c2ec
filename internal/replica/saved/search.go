package saved

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/progress"
)

// Broker is the local broker.
type Broker interface {
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error)
}

// Topic is a topic on the local broker, and what the cluster knows of it.
type Topic struct {
	ID     uint64
	Name   string
	Broker Broker

	// Partition reports false for a partition that only the broker's topic has.
	Partition func(n int32) (Partition, bool)
	// ReadPeer reads a complete replica on another node.
	ReadPeer func(ctx context.Context, tp fsm.TP, from int64) (repair.Stretch, error)
	// OnlyHere returns the offsets of the keys' last records that a peer is missing. The set is empty if the topic is not compacted.
	OnlyHere func(ctx context.Context, tp fsm.TP) (*repair.Offsets, error)
	// IsReplica reports whether the broker's topic is, or was, one of the cluster's.
	IsReplica func(broker.TopicInfo) bool
	// IsCopy reports whether a replica of an adopted topic was written by a node, also below Partition.AdoptedEnd.
	IsCopy func(broker.TopicInfo) bool
	// Deleted reports whether a client has deleted the topic with that id.
	Deleted func(topic uint64) bool
}

// Partition is what this node knows of a partition's committed log.
type Partition struct {
	End        int64 // 0 if this node does not hold the partition
	AdoptedEnd int64
	Served     int64 // the local replica is served, and is the committed log below this offset
	Lost       fsm.LostRanges
}

// Mode says what a Search does with the records that it finds.
type Mode int

const (
	// SaveFew saves up to Config.Limit.
	SaveFew Mode = iota
	// SaveAll saves all that the broker can read and the disk has room for. An operator has asked for it.
	SaveAll

	countOnly
)

// ErrNeedsOperator means that the topic must stay on the broker until an operator decides.
var ErrNeedsOperator = errors.New("its broker has records that no other broker has")

var errReplicaChanged = errors.New("the broker's topic has changed while it was read")

// entryOverhead is the approximate disk space that an entry needs in addition to its records. Counting it makes Config.Limit bound
// the number of entries too.
const entryOverhead = 8 << 10

// Search finds the records of a topic that no other broker has. One goroutine uses it.
type Search struct {
	// Progress is told which share of a Read is done, by offsets. It may be nil.
	Progress func(share float64, left time.Duration)

	store *Store
	topic Topic
	mode  Mode

	replica    string // the topic's id on the broker; empty before the first read
	absent     bool
	partitions []*partitionSearch

	interrupted bool // the search was kept in an Unfinished, and must be revalidated
	broken      bool // it cannot continue
}

// Search begins a search. The caller closes it.
func (s *Store) Search(t Topic, mode Mode) *Search { return &Search{store: s, topic: t, mode: mode} }

// Read reads each partition up to its current end. Another call reads what was written since. After an error, the search must pass
// through Unfinished.Keep before it can continue.
func (s *Search) Read(ctx context.Context) error {
	info, err := s.topic.Broker.Topic(ctx, s.topic.Name)
	s.absent = errors.Is(err, broker.ErrNoTopic)
	if s.absent {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look the topic up: %w", err)
	}

	replica := hex.EncodeToString(info.UUID[:])
	if s.replica == "" {
		s.replica = replica
	}
	if s.replica != replica {
		s.broken = true
		return errReplicaChanged
	}

	for n := int32(len(s.partitions)); n < info.Partitions; n++ {
		s.partitions = append(s.partitions, newPartitionSearch(s, n, info))
	}
	if err := s.resume(ctx, info); err != nil {
		return err
	}
	return s.readPartitions(ctx)
}

// resume restarts the search of each partition that has changed during an interruption.
func (s *Search) resume(ctx context.Context, info broker.TopicInfo) error {
	if !s.interrupted {
		return nil
	}

	for n, p := range s.partitions {
		valid, err := p.stillValid(ctx)
		if err != nil {
			return err
		}
		if !valid {
			p.dropDraft()
			s.partitions[n] = newPartitionSearch(s, int32(n), info)
		}
	}
	s.interrupted = false
	return nil
}

// readPartitions determines all log end offsets first, so that concurrent writes cannot prolong the read.
func (s *Search) readPartitions(ctx context.Context) error {
	var done, total int64
	for _, p := range s.partitions {
		if err := p.findEnd(ctx); err != nil {
			return err
		}
		total += p.end - p.next
	}

	began := time.Now()
	passed := func(offsets int64) {
		done += offsets
		if s.Progress != nil && done > 0 {
			share := float64(done) / float64(total)
			left, _ := progress.Left(time.Since(began), share, 1-share)
			s.Progress(share, left)
		}
	}

	for _, p := range s.partitions {
		if err := p.read(ctx, passed); err != nil {
			return err
		}
	}
	return nil
}

// usedBytes is what Config.Limit bounds: the entries, and the drafts of all searches.
func (s *Store) usedBytes() int64 {
	used := s.drafted.Load()
	for _, e := range s.List() {
		used += e.Bytes + entryOverhead
	}
	return used
}

// Absent reports whether the newest Read found no such topic.
func (s *Search) Absent() bool { return s.absent }

// Records counts what was found so far.
func (s *Search) Records() (n int64) {
	for _, p := range s.partitions {
		n += p.records
	}
	return n
}

// write adds batches to a partition's draft.
func (s *Search) write(p *partitionSearch, batches []byte) error {
	if s.mode == countOnly || len(batches) == 0 {
		return nil
	}

	size := int64(len(batches))
	if p.draft == nil {
		size += entryOverhead
	}
	p.drafted += size
	s.store.drafted.Add(size)

	if s.mode == SaveFew && s.store.usedBytes() > s.store.cfg.Limit {
		return fmt.Errorf("%w, more than recovery.save_bytes allows%s", ErrNeedsOperator, advice.Next+advice.Rebuild(s.topic.Name))
	}

	if s.store.cfg.Room() < int64(len(batches)) {
		return fmt.Errorf("%w, and data_dir has no room to save them"+advice.Next+"free space there, and %s", ErrNeedsOperator, advice.Rebuild(s.topic.Name))
	}

	if p.draft == nil {
		var err error
		if p.draft, err = s.store.newDraft(); err != nil {
			return err
		}
	}
	return p.draft.append(batches)
}

// Commit puts what was found into the store. Then the broker's topic may be deleted.
func (s *Search) Commit() error {
	s.broken = true
	defer s.Close()

	earlier := make(map[int32][]Entry)
	for _, e := range s.store.List() {
		if e.Topic == s.topic.Name && e.Replica == s.replica {
			earlier[e.Partition] = append(earlier[e.Partition], e)
		}
	}

	for _, p := range s.partitions {
		if p.records == 0 {
			continue
		}
		e := Entry{Topic: s.topic.Name, Partition: p.tp.Partition, Records: p.records, Replica: s.replica}
		if err := s.store.add(p.draft, e, earlier[e.Partition]); err != nil {
			return fmt.Errorf("save the records of partition %d: %w", e.Partition, err)
		}
	}

	if n := s.Records(); n > 0 {
		s.store.cfg.Logger.Warn("saved records that no other broker has", "topic", s.topic.Name, "records", n, "folder", s.store.dir,
			"next", "lockstep saved produce, or lockstep saved discard")
	}
	return nil
}

// Close deletes what was not committed.
func (s *Search) Close() {
	for _, p := range s.partitions {
		p.dropDraft()
	}
}
