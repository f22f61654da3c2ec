package saved

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/sys/durable"
)

// Each partition's records have a folder below data_dir/saved. The folder gets its final name once both files are on disk, and is
// renamed again before they are deleted. After a crash, a folder is therefore either complete or has a temporary name.
const (
	// Folder is the store's folder in data_dir.
	Folder = "saved"

	logFile    = "00000000000000000000.log" // kafka-dump-log.sh reads only files that are named like a segment
	metaFile   = "meta.json"
	tempPrefix = "+" // no topic's name has it
)

// Entry describes the saved records of one partition.
type Entry struct {
	ID        string    `json:"id"` // the folder's name
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Records   int64     `json:"records"` // without those of aborted transactions
	Bytes     int64     `json:"bytes"`
	SHA256    string    `json:"sha256"`
	Replica   string    `json:"replica"` // the topic's id on the broker
	Saved     time.Time `json:"saved"`

	// Loss is set for batches from a Raft log, until Prune has compared them with the broker.
	Loss *fsm.Loss `json:"loss,omitempty"`

	Produced int64    `json:"produced"`
	InDoubt  *Attempt `json:"in_doubt,omitempty"`
}

// Config configures a Store.
type Config struct {
	DataDir string
	// Limit bounds the bytes in the store, unless an operator has requested the rebuild.
	Limit int64
	// Room returns how many bytes data_dir's disk has above its reserve.
	Room   func() int64
	Logger hclog.Logger
}

// Store has the saved records of a node. Any goroutine may call its methods.
type Store struct {
	cfg Config
	dir string

	drafted atomic.Int64 // bytes that searches have written and not committed

	pruning   sync.Mutex // held by Prune; acquired before commandMu
	commandMu sync.Mutex // held while records are produced or discarded

	mu         sync.Mutex // guards what follows
	entries    map[string]Entry
	unreadable []string         // folders without a valid meta.json
	onBroker   map[string]int64 // by topic; see CountWaiting
}

// Open reads what earlier processes have saved. A damaged folder is reported, and never keeps the node from starting.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, dir: filepath.Join(cfg.DataDir, Folder), entries: make(map[string]Entry)}
	folders, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the saved records: %w", err)
	}

	for _, folder := range folders {
		id := folder.Name()
		if strings.HasPrefix(id, tempPrefix) {
			if err := os.RemoveAll(s.path(id)); err != nil {
				return nil, err
			}
			continue
		}

		e, err := s.readEntry(id)
		if err != nil {
			cfg.Logger.Warn("cannot read a folder of saved records", "folder", s.path(id), "error", err)
			s.unreadable = append(s.unreadable, id)
			continue
		}
		s.entries[id] = e
	}
	return s, nil
}

func (s *Store) path(names ...string) string { return filepath.Join(s.dir, filepath.Join(names...)) }

func (s *Store) readEntry(id string) (Entry, error) {
	raw, err := os.ReadFile(s.path(id, metaFile))
	if err != nil {
		return Entry{}, err
	}

	e, err := decodeEntry(raw)
	e.ID = id
	return e, err
}

func decodeEntry(raw []byte) (e Entry, err error) {
	if err := json.Unmarshal(raw, &e); err != nil {
		return Entry{}, err
	}

	namesPartition := e.Topic != "" && e.Partition >= 0
	validCounts := e.Bytes >= 0 && e.Produced >= 0 && e.Produced <= e.Records
	validAttempt := e.InDoubt == nil || e.InDoubt.Count > 0
	if !namesPartition || !validCounts || !validAttempt {
		return Entry{}, errors.New("its values contradict each other")
	}
	return e, nil
}

// update stores how far an entry is produced.
func (s *Store) update(e Entry) error {
	if err := durable.WriteJSON(s.path(e.ID, metaFile), e); err != nil {
		return fmt.Errorf("record the progress: %w", err)
	}

	s.remember(e)
	return nil
}

func (s *Store) remember(e Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries[e.ID] = e
}

// List returns all entries by topic and partition, the oldest first.
func (s *Store) List() []Entry {
	s.mu.Lock()
	all := slices.AppendSeq([]Entry{}, maps.Values(s.entries))
	s.mu.Unlock()

	slices.SortFunc(all, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), a.Saved.Compare(b.Saved))
	})
	return all
}

// forEachEntry calls do for each entry of a topic, and adds up the record counts that it returns. It fails if another command is
// running.
func (s *Store) forEachEntry(topic string, do func(Entry) (int64, error)) (records int64, err error) {
	if !s.commandMu.TryLock() {
		return 0, errors.New("another command is working on this node's saved records: wait until it has ended")
	}
	defer s.commandMu.Unlock()

	entries := slices.DeleteFunc(s.List(), func(e Entry) bool { return e.Topic != topic })
	if len(entries) == 0 {
		return 0, fmt.Errorf("this node has no saved records of topic %q: lockstep status names the nodes that have some", topic)
	}

	for _, e := range entries {
		n, err := do(e)
		records += n
		if err != nil {
			return records, fmt.Errorf("%s/%d: %w", e.Topic, e.Partition, err)
		}
	}
	return records, nil
}

// Discard deletes the saved records of a topic. It returns how many of them were never produced.
func (s *Store) Discard(topic string) (int64, error) {
	return s.forEachEntry(topic, func(e Entry) (int64, error) {
		if err := s.remove(e.ID); err != nil {
			return 0, err
		}

		s.cfg.Logger.Warn("an operator discarded saved records", "topic", topic, "partition", e.Partition, "records", e.Records-e.Produced)
		return e.Records - e.Produced, nil
	})
}

func (s *Store) remove(id string) error {
	gone := s.path(tempPrefix + id)
	if err := os.Rename(s.path(id), gone); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	s.mu.Lock()
	delete(s.entries, id)
	s.mu.Unlock()

	if err := durable.Sync(s.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(gone)
}
