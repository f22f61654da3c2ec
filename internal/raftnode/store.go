package raftnode

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	boltstore "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"lockstep/internal/raftnode/logcache"
	"lockstep/internal/raftnode/snapstore"
	"lockstep/internal/testkit/mutant"
	"lockstep/internal/walstore"
)

// Values of raft.log_store.
const (
	StoreWAL    = "wal"
	StoreBoltDB = "boltdb"
)

const (
	raftDir = "raft"

	// cacheBytes is how much of the newest log one group keeps in memory. Followers that keep up
	// and the applier read from there, not from disk.
	cacheBytes = 32 << 20

	// Keys in the stable store, besides Raft's term and vote.
	incarnationKey = "lockstep-incarnation"
	logBeganKey    = "lockstep-log-began"
	logEndKey      = "lockstep-log-end"  // last index when the store was closed cleanly, else 0
	logGapsKey     = "lockstep-log-gaps" // entries that the log never held; see gap
	logCutKey      = "lockstep-log-cut"  // index of the snapshot that last replaced the whole log
)

// stores are a group's log, snapshots, term and vote on disk.
type stores struct {
	logs    *logcache.Log // disk with a cache
	disk    *guardedLog
	stable  raft.StableStore
	snaps   *snapstore.Store // nil before openSnapshots
	guard   *guard
	dir     string
	closers []func() error
}

// storeConfig configures the stores of a group.
type storeConfig struct {
	dir          string
	kind         string
	segmentBytes int
	timeout      time.Duration
	logger       hclog.Logger
	fatal        func(error)
	retain       int64  // bytes of the log to keep for followers that lag
	witness      bool   // this node is it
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
	s := &stores{guard: &guard{limit: c.timeout, fatal: c.fatal}, dir: c.dir}
	stable, err := openBolt(filepath.Join(c.dir, stableFile), &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return nil, fmt.Errorf("open the stable store in %s (does another lockstep use this data_dir?): %w", c.dir, err)
	}
	s.closers = append(s.closers, stable.Close)
	var votes raft.StableStore = stable
	if c.hooks.stable != nil {
		votes = c.hooks.stable(c.group, stable)
	}
	s.stable = &guardedStable{votes, s.guard}
	inner, err := s.openLog(c)
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	if c.hooks.log != nil {
		inner = c.hooks.log(c.group, inner)
	}
	if mutant.On(mutant.DropFsync) {
		inner = writeLater(inner)
	}
	s.disk = newGuardedLog(inner, stable, s.guard, c.logger)
	s.disk.rules.retain, s.disk.marks.began = c.retain, s.hasMark(logBeganKey)
	if err := s.disk.marks.loadGaps(); err != nil {
		return nil, errors.Join(fmt.Errorf("read the gaps in the raft log in %s: %w", c.dir, err), s.close())
	}
	if err := s.disk.floor.Open(floorStore{stable, s.guard}, c.witness, c.inFlight); err != nil {
		return nil, errors.Join(fmt.Errorf("read the floor of the raft log in %s: %w; %s", c.dir, err, adviceLost), s.close())
	}
	cached := cacheBytes
	if c.witness {
		cached = witnessCacheBytes
	}
	s.logs = logcache.New(s.disk, cached)
	return s, nil
}

// openSnapshots opens the snapshots. Only then may the log be trimmed.
func (s *stores) openSnapshots(incarnation string, log hclog.Logger, wrap func(raft.SnapshotStore) raft.SnapshotStore) error {
	snaps, err := snapstore.Open(s.dir, incarnation, s.guard.write, log, wrap)
	if snapstore.IsDiskError(err) {
		return fmt.Errorf("%w; %s", err, adviceDisk)
	}
	if err != nil {
		return err
	}
	s.snaps = snaps
	s.disk.rules.covered, s.disk.rules.limit = snaps.Covered, snaps.TrimLimit
	snaps.BeforeInstall = s.disk.floor.NoteInstalled
	return nil
}

// openBolt opens a bbolt file. bbolt panics at a damaged page, and faults if the file is too
// short.
func openBolt(path string, options *bbolt.Options) (b *boltstore.BoltStore, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s: %v: %w; %s", path, p, errDamaged, adviceLost)
		}
	}()
	if options.NoFreelistSync {
		if err := walkBolt(path); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return boltstore.New(boltstore.Options{Path: path, BoltOptions: options})
}

// walkBolt reads every page of a bbolt file and checks the order of the keys. bbolt does the
// same when it opens the file, but it panics in a goroutine of its own, which ends the process.
func walkBolt(path string) error {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			var before []byte
			return b.ForEach(func(k, _ []byte) error {
				if before != nil && bytes.Compare(before, k) >= 0 || b.Get(k) == nil {
					return fmt.Errorf("key %x after %x: %w; %s", k, before, errDamaged, adviceLost)
				}
				before = k
				return nil
			})
		})
	})
	return errors.Join(err, db.Close())
}

func (s *stores) openLog(c storeConfig) (raft.LogStore, error) {
	if c.kind == StoreBoltDB {
		b, err := openBolt(filepath.Join(c.dir, "log.db"),
			&bbolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
		if err != nil {
			return nil, fmt.Errorf("open the raft log in %s: %w", c.dir, err)
		}
		s.closers = append(s.closers, b.Close)
		return b, nil
	}
	dir := filepath.Join(c.dir, "wal")
	w, err := walstore.Open(walstore.Config{Dir: dir, SegmentBytes: c.segmentBytes, Logger: c.logger, Files: c.hooks.files, Meta: c.hooks.meta})
	if errors.Is(err, errDamaged) {
		err = fmt.Errorf("%w; %s", err, adviceLost)
	}
	if err != nil {
		return nil, fmt.Errorf("open the raft log in %s: %w", dir, err)
	}
	s.closers = append(s.closers, w.Close)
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
	for i := len(s.closers) - 1; i >= 0; i-- {
		errs = append(errs, s.closers[i]())
	}
	s.closers = nil
	return errors.Join(errs...)
}
