// Package snapstore keeps the snapshots of a Raft group on disk, and reports how much of the log they still need.
//
// A snapshot holds two states and no records: the state machine at the snapshot's index, and the checkpoint, an older state up to
// which the local broker has flushed. A checkpoint is valid only on the node that took it. The log is trimmed only as far as two
// snapshots allow, so that one damaged snapshot loses nothing.
//
// For a log that began with a leader's snapshot, the store remembers the term of that snapshot's last entry. Raft needs the term in
// order to send the next entry.
package snapstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	snapshotsKept = 2
	asidePrefix   = "damaged-"
	Dir           = "snapshots" // in the group's directory; the name is that of raft.FileSnapshotStore
)

// Guard runs a write to the disk, and reports its failure.
type Guard func(what string, write func() error) error

// Stored is a usable snapshot on disk.
type Stored struct {
	Header
	Term uint64
	ID   string
}

// Store holds a group's snapshots on disk, and knows how much of the log they need. All writes go through a Guard.
type Store struct {
	raft.SnapshotStore
	dir         string
	Incarnation string
	write       Guard
	log         hclog.Logger
	OnInstalled func(index uint64) // called when a leader's snapshot is on disk, before it is restored

	BeforeInstall func(index, term uint64) error // called before a leader's snapshot is on disk
	Withheld      func() bool                    // reports whether followers must get no snapshot of this node

	// OnNewest gets the files of the newest usable snapshot after a snapshot was added. The files are not deleted until the next
	// call of OnNewest has returned.
	OnNewest func(files []string)

	creating chan struct{} // a semaphore, held while a snapshot is being created
	closing  chan struct{} // a semaphore, held while a snapshot is finished and the oldest is deleted
	damage   []string      // why Open set snapshots aside

	mu     sync.Mutex // guards what follows
	stored []Stored   // newest first
	newest uint64     // index of the newest, even if it is damaged
}

// Open opens the snapshots on disk. It moves damaged ones away, so that Raft does not retain a damaged snapshot and delete a good
// one.
func Open(dir, incarnation string, write Guard, log hclog.Logger, wrap func(raft.SnapshotStore) raft.SnapshotStore) (*Store, error) {
	if err := clearUnfinished(filepath.Join(dir, Dir)); err != nil {
		return nil, fmt.Errorf("clear unfinished snapshots: %w", err)
	}
	inner, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log)
	if err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", dir, err)
	}
	s := &Store{SnapshotStore: inner, dir: filepath.Join(dir, Dir), Incarnation: incarnation, write: write, log: log,
		OnInstalled: func(uint64) {}, BeforeInstall: func(_, _ uint64) error { return nil }, Withheld: func() bool { return false },
		OnNewest: func([]string) {}, creating: make(chan struct{}, 1), closing: make(chan struct{}, 1)}
	if wrap != nil {
		s.SnapshotStore = wrap(inner)
	}
	// List would leave out a snapshot whose metaFile cannot be decoded.
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list the snapshots in %s: %w", dir, err)
	}
	for _, e := range entries {
		if indexOf(e.Name()) == 0 || !e.IsDir() {
			continue
		}
		s.newest = max(s.newest, indexOf(e.Name()))
		if err := s.load(e.Name()); err != nil {
			return nil, fmt.Errorf("open the snapshot %s in %s: %w", e.Name(), dir, err)
		}
	}
	return s, nil
}

// load lists a snapshot as usable, or sets it aside.
func (s *Store) load(id string) error {
	m, r, err := s.Open(id)
	var snap *Snapshot
	if err == nil {
		snap, err = Read(r)
		err = errors.Join(err, r.Close())
	}
	if err == nil {
		err = snap.check()
	}
	switch {
	case errors.Is(err, errSnapshotVersion) || IsDiskError(err):
		return err
	case err != nil:
		aside := filepath.Join(filepath.Dir(s.dir), asidePrefix+id)
		s.log.Warn("a damaged snapshot is set aside", "id", id, "index", indexOf(id), "moved-to", aside, "error", err)
		s.damage = append(s.damage, err.Error())
		return os.Rename(filepath.Join(s.dir, id), aside)
	}
	s.keep(Stored{Header: snap.Header, Term: m.Term, ID: id})
	return s.migrate(m)
}

// indexOf returns the index in the name of a snapshot, 0 if it is no such name.
func indexOf(id string) (index uint64) {
	var term uint64
	_, _ = fmt.Sscanf(id, "%d-%d-", &term, &index)
	return index
}

// Missing returns a hint for error messages: where to look for a snapshot that the log needs.
func (s *Store) Missing() string {
	aside := filepath.Join(filepath.Dir(s.dir), asidePrefix+"*")
	return strings.Join(append([]string{fmt.Sprintf("snapshots are in %s, damaged ones in %s", s.dir, aside)}, s.damage...), "; ")
}

// IsDiskError reports whether reading failed, as opposed to reading damaged data.
func IsDiskError(err error) bool {
	var path *fs.PathError
	return errors.As(err, &path) && !errors.Is(err, fs.ErrNotExist)
}

// clearUnfinished removes incomplete snapshots after a crash.
func clearUnfinished(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// List implements raft.SnapshotStore. A leader calls it before it sends a snapshot.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	if s.Withheld() {
		return nil, errors.New("this node sends no snapshot, because its state has diverged")
	}
	return s.SnapshotStore.List()
}

// Read reads and decodes a snapshot.
func (s *Store) Read(id string) (*Snapshot, error) {
	_, r, err := s.Open(id)
	if err != nil {
		return nil, err
	}
	snap, err := Read(r)
	return snap, errors.Join(err, r.Close())
}

// Last returns the newest usable snapshot, the zero value if there is none.
func (s *Store) Last() Stored {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.stored) == 0 {
		return Stored{}
	}
	return s.stored[0]
}

// Covered returns the index of the newest snapshot, usable or not.
func (s *Store) Covered() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// TrimLimit returns the highest index up to which the log may be deleted without making a snapshot unusable. It is 0 until there
// are two snapshots: if one is damaged, the other one and the log must suffice.
func (s *Store) TrimLimit() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.stored) < snapshotsKept {
		return 0
	}
	low := s.stored[0].logNeededAfter(s.Incarnation)
	for _, k := range s.stored[1:] {
		low = min(low, k.logNeededAfter(s.Incarnation))
	}
	return low
}

// Create implements raft.SnapshotStore.
func (s *Store) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	s.creating <- struct{}{}
	// The file store names a snapshot by term, index and millisecond. This node and a leader
	// may create one of the same index at the same time. So two creations are at least 2 ms
	// apart, whatever the wall clock does.
	defer func() {
		<-time.After(2 * time.Millisecond)
		<-s.creating
	}()
	var inner raft.SnapshotSink
	err := s.write("write a snapshot", func() (err error) {
		inner, err = s.SnapshotStore.Create(v, index, term, conf, confIndex, trans)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &snapshotSink{SnapshotSink: inner, store: s,
		meta: raft.SnapshotMeta{Version: v, Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex}}, nil
}

// snapshotSink is a snapshot that is being written.
type snapshotSink struct {
	raft.SnapshotSink
	store  *Store
	meta   raft.SnapshotMeta
	own    bool   // taken by this node, not sent by a leader
	header []byte // at least the header, as far as it was written
	done   bool
}

const maxSnapshotHeader = snapshotFixed + maxIncarnation

// Write implements io.Writer.
func (k *snapshotSink) Write(p []byte) (n int, err error) {
	if room := maxSnapshotHeader - len(k.header); room > 0 {
		k.header = append(k.header, p[:min(room, len(p))]...)
	}
	err = k.store.write("write a snapshot", func() (err error) {
		n, err = k.SnapshotSink.Write(p)
		return err
	})
	return n, err
}

// Close makes the snapshot durable.
func (k *snapshotSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	if !k.own {
		if err := k.store.BeforeInstall(k.meta.Index, k.meta.Term); err != nil {
			return errors.Join(err, k.Cancel())
		}
	}
	if err := k.store.write("write a snapshot", k.finish); err != nil {
		return err
	}
	if !k.own {
		k.store.OnInstalled(k.meta.Index)
	}
	return nil
}

// finish writes the checksum before the file store renames the temporary directory.
func (k *snapshotSink) finish() error {
	k.store.closing <- struct{}{}
	defer func() { <-k.store.closing }()

	if err := writeSum(filepath.Join(k.store.dir, k.ID()+".tmp"), &k.meta); err != nil {
		return errors.Join(err, k.Cancel())
	}
	if err := k.SnapshotSink.Close(); err != nil {
		return err
	}
	k.store.add(k)
	k.store.OnNewest(k.store.NewestFiles())
	return nil
}

// NewestFiles returns the paths of the newest usable snapshot's files, nil if there is none.
func (s *Store) NewestFiles() []string {
	id := s.Last().ID
	if id == "" {
		return nil
	}
	return []string{filepath.Join(s.dir, id, metaFile), filepath.Join(s.dir, id, stateFile), filepath.Join(s.dir, id, sumFile)}
}

// add lists a snapshot that is on disk, in place of the oldest.
func (s *Store) add(k *snapshotSink) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = max(s.newest, k.meta.Index)
	h, _, err := parseSnapshotHeader(k.header)
	if err != nil {
		return // a leader sent it: Raft reports the damage when it restores it
	}
	h.Index = k.meta.Index
	s.keep(Stored{Header: h, Term: k.meta.Term, ID: k.ID()})
}

// keep is called with s.mu held, or before the store is shared.
func (s *Store) keep(snap Stored) {
	s.stored = append([]Stored{snap}, s.stored...)
	slices.SortStableFunc(s.stored, func(a, b Stored) int { return cmp.Compare(b.Index, a.Index) })
	s.stored = s.stored[:min(len(s.stored), snapshotsKept)]
}
