package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft-wal/metadb"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/datadir"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/logend"
	"lockstep/internal/raft/walstore"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// This file registers with package datadir the files that a member needs for its next start. Only the newest snapshot is among them.

const checkFilesEvery = time.Second

// overwrittenPlace is a fingerprint that matches no directory. The next start therefore treats data_dir as a copy that may be stale.
const overwrittenPlace = "overwritten"

func (n *Node) newWatch() *datadir.Watch {
	// Files that this process restores are up to date, so the next start need not treat them as a copy.
	save := func() error { return n.saveWithPlace(placeOf(n.cfg.DataDir)) }
	recorded := filepath.Join(groupDir(n.cfg.DataDir, fsm.CatalogGroup), stableFile)
	return datadir.New(n.life.ctx, datadir.Config{Identity: n.identityPath(), Recorded: recorded, SaveIdentity: save,
		Removed: n.problems.removed.Load, Room: n.cfg.Retention.RewriteRoom, Logger: n.log})
}

func (n *Node) saveWithPlace(place string) error {
	id := n.identity.Load().clone()
	id.Place = place
	return id.save(n.cfg.DataDir)
}

// WatchFile registers a file of another package. The node does not vote while that file is missing. The file must never be replaced.
func (n *Node) WatchFile(path string) error { return n.files.Add(path) }

// FilesProblem says what has happened to the files of data_dir. It is the zero value while they are in place.
func (n *Node) FilesProblem() finding.Reason { return n.files.Problem() }

// startWatching is called when the groups start. The caller holds life.starting.
func (n *Node) startWatching() error {
	if err := n.files.Add(n.identityPath()); err != nil {
		return err
	}

	n.life.watching.Go(func() {
		for watch.Pause(n.life.ctx, checkFilesEvery) {
			for _, g := range n.groups {
				if i := g.running.Load(); i != nil {
					i.stores.end.Check()
				}
			}
			n.updateRemoved()
			if err := n.files.Check(); err != nil {
				n.diskFailed(fmt.Errorf("%w; %s", err, diskguard.AdviceDisk))
				return
			}
		}
	})
	return nil
}

// stopWatching is called after the stores are closed, and is the last chance to restore deleted files. It has no time limit of its
// own. But the process exits if its shutdown takes too long, which may leave a large data_dir incomplete.
func (n *Node) stopWatching() error {
	n.life.watching.Wait()
	defer n.files.RemoveAll()
	if n.Catalog().Raft() == nil {
		return nil
	}

	_ = n.files.Check() // nothing can be restored on a failed disk, and the node is stopping anyway
	switch problem := n.files.Problem(); problem.Kind {
	case finding.WrongDataDir:
		return n.saveWithPlace(overwrittenPlace)
	case finding.DataDirDeleted:
		if n.problems.removed.Load() {
			return nil
		}
		return errors.New(problem.Text)
	default:
		return nil
	}
}

// watchFiles watches the files of open stores. segmentFiles has added the segments already.
func (s *stores) watchFiles(c storeConfig) error {
	log := logStorePath(c.dir, c.kind)
	if c.kind != StoreBoltDB {
		log = filepath.Join(log, metadb.FileName)
	}

	snapshot := s.snaps.NewestFiles()
	if err := s.files.Add(append([]string{filepath.Join(c.dir, stableFile), filepath.Join(c.dir, logend.File), log}, snapshot...)...); err != nil {
		return err
	}

	s.guard.Hold = s.files.Write
	s.end.OnOverwritten = s.files.NoteOverwritten
	s.guard.Holding = func() bool { return s.files.Problem().Text != "" }
	s.snaps.OnNewest = func(newest []string) {
		if slices.Equal(newest, snapshot) {
			return
		}
		err := s.files.Add(newest...)
		if err != nil {
			c.logger.Warn("a new snapshot cannot be opened", "error", err)
		}
		if errors.Is(err, os.ErrNotExist) {
			return // files are being deleted or moved, so the previous snapshot may be the only one that can be written again
		}
		s.files.Remove(snapshot...) // the next snapshot deletes it
		snapshot = newest
	}
	return nil
}

// awaitInPlace waits until the group's directory is at its path. Call it before a write that uses a path instead of an open
// descriptor.
func (s *stores) awaitInPlace() error {
	if s.files == nil {
		return nil
	}
	return s.files.AwaitInPlace(filepath.Join(s.dir, stableFile))
}

func (s *stores) segmentFiles(c storeConfig) walstore.Files {
	files := cmp.Or[walstore.Files](c.hooks.files, walstore.NewDisk(c.logger))
	if s.files == nil {
		return files
	}
	return watchedSegments{files, s}
}

// watchedSegments watches each segment of a Raft log from its creation to its deletion.
type watchedSegments struct {
	walstore.Files
	stores *stores
}

// Create retries while the directory has been moved away, because raft-wal never retries the creation of a segment.
func (w watchedSegments) Create(dir, name string, size uint64) (f walstore.File, err error) {
	path := filepath.Join(dir, name)
	again := false
	err = w.stores.files.Retry(func() error {
		if err := w.stores.awaitInPlace(); err != nil {
			return err
		}
		if again {
			_ = os.Remove(path) // the last attempt may have left an empty file; if it stays, Create reports it
		}
		again = true

		created, err := w.Files.Create(dir, name, size)
		if err == nil {
			f, err = w.watched(created, path)
		}
		return err
	})
	return f, err
}

func (w watchedSegments) Open(dir, name string) (walstore.File, error) {
	f, err := w.Files.Open(dir, name)
	if err != nil {
		return nil, err
	}
	return w.watched(f, filepath.Join(dir, name))
}

func (w watchedSegments) watched(f walstore.File, path string) (walstore.File, error) {
	if err := w.stores.files.Add(path); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &watchedSegment{File: f, files: w.stores.files, path: path}, nil
}

func (w watchedSegments) Delete(dir, name string) error {
	w.stores.files.Remove(filepath.Join(dir, name))
	if err := w.stores.awaitInPlace(); err != nil {
		return err
	}
	return w.Files.Delete(dir, name)
}

// watchedSegment is an open segment. Its first Sync also syncs the directory, which it finds by path.
type watchedSegment struct {
	walstore.File
	files  *datadir.Watch
	path   string
	synced bool
}

// Sync retries its first call until the segment is at its path, because walstore next accesses the segment by that path.
func (w *watchedSegment) Sync() error {
	if w.synced {
		return w.File.Sync()
	}

	err := w.files.Retry(func() error {
		if err := w.File.Sync(); err != nil {
			return err
		}
		_, err := os.Stat(w.path)
		return err
	})
	w.synced = err == nil
	return err
}
