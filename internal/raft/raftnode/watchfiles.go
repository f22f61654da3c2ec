package raftnode

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft-wal/metadb"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/datadir"
	"lockstep/internal/raft/raftnode/logend"
	"lockstep/internal/raft/walstore"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// This file tells package datadir which files a member needs for its next start. Of the snapshots that is the newest alone.

const checkFilesEvery = time.Second

// overwrittenPlace is the place of no directory. The next start therefore treats data_dir as a copy, which may be old.
const overwrittenPlace = "overwritten"

func (n *Node) newWatch() *datadir.Watch {
	// The files that this process writes again are the newest, so the next start need not treat them as a copy.
	save := func() error { return n.saveWithPlace(placeOf(n.cfg.DataDir)) }
	recorded := filepath.Join(groupDir(n.cfg.DataDir, fsm.CatalogGroup), stableFile)
	return datadir.New(n.life.ctx, datadir.Config{Identity: n.identityPath(), Recorded: recorded, SaveIdentity: save,
		Removed: n.problems.removed.Load, Logger: n.log})
}

func (n *Node) saveWithPlace(place string) error {
	id := n.identity.Load().clone()
	id.Place = place
	return id.save(n.cfg.DataDir)
}

// WatchFile adds a file of another package to those without which the node does not vote. It must never be replaced.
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
			n.judgeRemoval()
			n.files.Check()
		}
	})
	return nil
}

// stopWatching is called when the stores are closed. It is the last chance to write deleted files again. It sets no time limit,
// but the process exits when its stop takes too long, which leaves a large data_dir incomplete.
func (n *Node) stopWatching() error {
	n.life.watching.Wait()
	defer n.files.RemoveAll()
	if n.Catalog().Raft() == nil {
		return nil
	}

	n.files.Check()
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

	s.guard.Hold, s.end.OnOverwritten = s.files.Write, s.files.NoteOverwritten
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

// awaitInPlace is called before a write that goes by a path, and not by an open descriptor.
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

// Create outlasts a move of the directory, because raft-wal never tries again to begin a segment.
func (w watchedSegments) Create(dir, name string, size uint64) (f walstore.File, err error) {
	path, again := filepath.Join(dir, name), false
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

// watchedSegment is an open segment, whose first sync finds its directory by the path.
type watchedSegment struct {
	walstore.File
	files  *datadir.Watch
	path   string
	synced bool
}

// Sync ends its first call with the segment at its path, where walstore looks for it next.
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
