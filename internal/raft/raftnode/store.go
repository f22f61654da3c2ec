package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/raft/boltlog"
	"lockstep/internal/raft/raftnode/ballot"
	"lockstep/internal/raft/raftnode/datadir"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/logcache"
	"lockstep/internal/raft/raftnode/logend"
	"lockstep/internal/raft/raftnode/snapstore"
	"lockstep/internal/raft/walstore"
	"lockstep/internal/sys/boltfile"
)

// Values of raft.log_store.
const (
	StoreWAL    = "wal"
	StoreBoltDB = "boltdb"
)

const (
	raftDir = "raft"

	// cacheBytes is how much of the newest log a group caches, for followers that keep up and for writes to the broker.
	cacheBytes = 32 << 20

	// Keys in the stable store, besides Raft's term and vote.
	incarnationKey = "lockstep-incarnation"
	logBeganKey    = "lockstep-log-began"
	logEndKey      = "lockstep-log-end"  // last index when the store was closed cleanly, else 0
	logGapsKey     = "lockstep-log-gaps" // entries that the log never held; see gap
	logCutKey      = "lockstep-log-cut"  // index of the snapshot that last replaced the whole log
	divergedKey    = "lockstep-diverged" // a Divergence as JSON, or empty
	copiedKey      = "lockstep-copied"   // see Group.CopiedAt
)

// stores are a group's log, snapshots, term and vote on disk.
type stores struct {
	logs    *logcache.Log // disk with a cache
	disk    *guardedLog
	parts   partReader // the store below disk
	stable  raft.StableStore
	ballot  *ballot.Store    // the same as stable
	snaps   *snapstore.Store // nil before openSnapshots
	guard   *diskguard.Guard
	files   *datadir.Watch // nil unless the stores are those of a running member
	dir     string
	end     *logend.Log
	fileOf  func(index uint64) string   // names the file of a log entry
	erase   func(context.Context) error // overwrites trimmed entries; nil if their files are deleted
	closers []func() error
}

// storeConfig configures the stores of a group.
type storeConfig struct {
	dir          string
	kind         string
	segmentBytes int
	segmentAge   time.Duration
	timeout      time.Duration
	meter        *diskguard.Meter // may be nil
	files        *datadir.Watch   // may be nil
	logger       hclog.Logger
	fatal        func(error)
	retain       int64  // bytes of the log to keep for followers that lag
	witness      bool   // this node is a voter without a broker
	inFlight     uint64 // see floor.Keeper.Open
	group        uint32 // for hooks
	hooks        testHooks
}

func groupDir(dataDir string, group uint32) string {
	return filepath.Join(dataDir, raftDir, fmt.Sprintf("group-%d", group))
}

const stableFile = "stable.db" // term and vote of each group; never replaced

// openStores opens or creates the stores, without the snapshots.
func openStores(c storeConfig) (*stores, error) {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, fmt.Errorf("make %s: %w", c.dir, err)
	}
	s := &stores{guard: diskguard.New(c.timeout, c.fatal), files: c.files, dir: c.dir}
	file, err := boltfile.Open(filepath.Join(c.dir, stableFile))
	if err != nil {
		return nil, fmt.Errorf("open the stable store: %w", adviseDamaged(err))
	}
	stable := stableStore{file}
	s.closers = append(s.closers, stable.Close)
	var votes raft.StableStore = stable
	if c.hooks.stable != nil {
		votes = c.hooks.stable(c.group, stable)
	}
	s.ballot = ballot.New(s.guard.Stable(votes, c.meter))
	s.stable = s.ballot
	if err := s.openLog(c, file.Migrated); err != nil {
		return nil, errors.Join(fmt.Errorf("open the raft log in %s: %w", c.dir, adviseDamaged(err)), s.close())
	}
	var inner raft.LogStore = s.end
	if c.hooks.log != nil {
		inner = c.hooks.log(c.group, inner)
	}
	s.disk = newGuardedLog(meteredLog{inner, c.meter, c.kind}, stable, s.guard, c.logger)
	s.disk.rules.retain = c.retain
	s.disk.marks.began = s.hasMark(logBeganKey)
	if err := s.disk.marks.loadGaps(); err != nil {
		return nil, errors.Join(fmt.Errorf("read the gaps in the raft log in %s: %w", c.dir, err), s.close())
	}
	if err := s.disk.floor.Open(floorStore{stable, s.guard}, c.witness, c.inFlight); err != nil {
		return nil, errors.Join(fmt.Errorf("read the floor of the raft log in %s: %w; %s", c.dir, err, diskguard.AdviceLost), s.close())
	}
	cached := cacheBytes
	if c.witness {
		cached = witnessCacheBytes
	}
	s.logs = logcache.New(s.disk, cached)
	s.disk.parts = s
	return s, nil
}

// openSnapshots opens the snapshots. Only then may the log be trimmed.
func (s *stores) openSnapshots(incarnation string, log hclog.Logger, wrap func(raft.SnapshotStore) raft.SnapshotStore) error {
	snaps, err := snapstore.Open(s.dir, incarnation, s.writeSnapshot, log, wrap)
	if snapstore.IsDiskError(err) {
		return fmt.Errorf("%w; %s", err, diskguard.AdviceDisk)
	}
	if err != nil {
		return err
	}
	s.snaps = snaps
	s.disk.rules.covered = snaps.Covered
	s.disk.rules.limit = snaps.TrimLimit
	snaps.BeforeInstall = s.disk.floor.NoteInstalled
	return nil
}

// writeInTerm runs a write that may refer to Raft's current term. It flushes the term first, so that nothing on disk has a higher
// term than the stable store.
func (s *stores) writeInTerm(what string, f func() error) error {
	if err := s.ballot.Flush(); err != nil {
		return err
	}
	if err := s.awaitInPlace(); err != nil {
		return err
	}
	return s.guard.Write(what, f)
}

// writeSnapshot runs a write of a snapshot. If the snapshot's files were deleted or moved in the meantime, the node does not stop,
// because the log and the older snapshots are intact. Only this snapshot fails, and Raft takes or receives another.
func (s *stores) writeSnapshot(what string, f func() error) error {
	var gone error
	err := s.writeInTerm(what, func() error {
		err := f()
		if errors.Is(err, os.ErrNotExist) {
			gone = fmt.Errorf("%s: %w", what, err)
			return nil
		}
		return err
	})
	return cmp.Or(err, gone)
}

// meteredLog times the writes of entries.
type meteredLog struct {
	raft.LogStore
	meter *diskguard.Meter
	kind  string
}

// StoreLogs implements raft.LogStore.
func (m meteredLog) StoreLogs(ls []*raft.Log) error {
	syncs := 1
	if m.kind == StoreBoltDB {
		syncs = diskguard.BoltSyncs
	}
	return m.meter.Time(syncs, func() error { return m.LogStore.StoreLogs(ls) })
}

// adviseDamaged adds the next step to an error about a damaged file.
func adviseDamaged(err error) error {
	if errors.Is(err, errDamaged) || errors.Is(err, boltfile.ErrDamaged) {
		return fmt.Errorf("%w; %s", err, diskguard.AdviceLost)
	}
	return err
}

// openLog opens the log and its end marker (package logend). migrated is set if an older build ran last, which may have
// truncated the log without updating the marker.
func (s *stores) openLog(c storeConfig, migrated bool) error {
	log, err := s.openLogStore(c)
	if err != nil {
		return err
	}
	if s.end, err = logend.Open(c.dir, log); err != nil {
		return err
	}
	s.closers = append(s.closers, s.end.Close)
	if migrated {
		return s.end.Lower(0)
	}
	return nil
}

func logStorePath(dir, kind string) string {
	if kind == StoreBoltDB {
		return filepath.Join(dir, "log.db")
	}
	return filepath.Join(dir, "wal")
}

func (s *stores) openLogStore(c storeConfig) (raft.LogStore, error) {
	path := logStorePath(c.dir, c.kind)
	if c.kind == StoreBoltDB {
		b, err := boltlog.Open(path)
		if err != nil {
			return nil, err
		}
		s.closers = append(s.closers, b.Close)
		s.fileOf = func(uint64) string { return path }
		s.erase = b.Erase
		s.parts = b
		return b, nil
	}
	w, err := walstore.Open(walstore.Config{Dir: path, SegmentBytes: c.segmentBytes, SegmentAge: c.segmentAge,
		Logger: c.logger, Files: s.segmentFiles(c), Meta: c.hooks.meta})
	if err != nil {
		return nil, err
	}
	s.closers = append(s.closers, w.Close)
	s.fileOf = w.FileOf
	s.parts = w
	return w, nil
}

// close closes the stores, the log first. It saves the last index, so that the next start
// detects a lost end.
func (s *stores) close() error {
	var errs []error
	if s.disk != nil {
		errs = append(errs, s.saveEnd())
		s.disk.closed.Store(true)
	}
	for _, v := range slices.Backward(s.closers) {
		errs = append(errs, v())
	}
	s.closers = nil
	return errors.Join(errs...)
}
