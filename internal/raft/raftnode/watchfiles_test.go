package raftnode

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/raft/raftnode/datadir"
	"lockstep/internal/raft/walstore"
)

// watchedStores are the stores of one group, with a watch on their files.
type watchedStores struct {
	*stores
	t      *testing.T
	stop   context.CancelFunc
	failed chan error
}

func newWatchedStores(t *testing.T, segments walstore.Files) *watchedStores {
	ctx, stop := context.WithCancel(t.Context())
	w := &watchedStores{t: t, stop: stop, failed: make(chan error, 1)}
	log := hclog.NewNullLogger()
	c := storeConfig{dir: filepath.Join(t.TempDir(), "group"), kind: StoreWAL, segmentBytes: 16 << 10, timeout: time.Second, logger: log,
		files: datadir.New(ctx, datadir.Config{Logger: log}), fatal: func(err error) { w.failed <- err }, hooks: testHooks{files: segments}}

	var err error
	w.stores, err = openStores(c)
	w.must(err)
	t.Cleanup(func() {
		stop()
		w.must(w.close())
		w.files.RemoveAll()
	})
	w.must(w.openSnapshots("incarnation", log, nil))
	w.must(w.watchFiles(c))
	return w
}

func (w *watchedStores) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *watchedStores) moveAway() error { return os.Rename(w.dir, w.dir+"-moved") }

// holdsUntilMovedBack expects write to wait for longer than the stores' time limit, and returns its result.
func (w *watchedStores) holdsUntilMovedBack(write func() error) error {
	w.t.Helper()
	done := make(chan error, 1)
	go func() { done <- write() }()
	select {
	case err := <-done:
		w.t.Fatalf("the write returned while the files were missing: %v", err)
	case err := <-w.failed:
		w.t.Fatalf("the node failed while the files were missing: %v", err)
	case <-time.After(time.Minute):
	}

	w.must(os.Rename(w.dir+"-moved", w.dir))
	w.must(w.files.Check())
	return <-done
}

func TestSnapshotThatLosesItsFilesDoesNotStopTheNode(t *testing.T) {
	w := newWatchedStores(t, nil)
	sink, err := w.snaps.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	w.must(err)
	w.must(os.RemoveAll(filepath.Join(w.dir, "snapshots"))) // a deletion that has reached no watched file yet

	if err := sink.Close(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the snapshot ended with %v", err)
	}
	if w.guard.Failed() {
		t.Errorf("the node failed: %v", <-w.failed)
	}
}

func TestFailedWriteStopsTheNodeOnlyWhenItsFilesAreBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedStores(t, nil)
		err := w.holdsUntilMovedBack(func() error {
			return w.guard.Write("write", func() error { return errors.Join(w.moveAway(), syscall.EIO) })
		})
		if !errors.Is(err, syscall.EIO) || len(w.failed) != 1 {
			t.Errorf("the write returned %v, and the node failed %d times", err, len(w.failed))
		}
	})
}

// interruptedSegments runs one function before, and one after, the next creation of a segment.
type interruptedSegments struct {
	walstore.Files
	before, after func() error
}

func (s *interruptedSegments) Create(dir, name string, size uint64) (walstore.File, error) {
	before, after := s.before, s.after
	s.before, s.after = nil, nil
	if before != nil {
		if err := before(); err != nil {
			return nil, err
		}
	}
	f, err := s.Files.Create(dir, name, size)
	if err == nil && after != nil {
		err = after()
	}
	return f, err
}

func TestNewSegmentOutlastsAMove(t *testing.T) {
	for _, when := range []string{"before", "after"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				segments := &interruptedSegments{Files: walstore.NewDisk(hclog.NewNullLogger())}
				w := newWatchedStores(t, segments)
				if when == "before" {
					segments.before = w.moveAway
				} else {
					segments.after = w.moveAway
				}

				// A log that does not begin at index 1 replaces its first segment during the write.
				w.must(w.holdsUntilMovedBack(func() error { return w.disk.StoreLog(&raft.Log{Index: 5, Term: 1}) }))
				w.must(w.disk.StoreLog(&raft.Log{Index: 6, Term: 1}))
			})
		})
	}
}

func TestOldSnapshotIsReleasedAlthoughTheNewOneCannotBeOpened(t *testing.T) {
	w := newWatchedStores(t, nil)
	old := filepath.Join(w.dir, "old")
	w.must(os.WriteFile(old, nil, 0o600))
	w.snaps.OnNewest([]string{old})

	w.snaps.OnNewest([]string{filepath.Join(old, "below-a-file")})
	w.must(os.Remove(old))
	w.must(w.files.Check())
	if problem := w.files.Problem(); problem.Text != "" {
		t.Error(problem.Text)
	}
}

func TestRemovedNodeLeavesItsDataDirDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		removed := c.nodes[1]
		for _, id := range []int32{2, 3} {
			next := c.nodes[id].identity.Load().clone()
			next.addRemoved(1, removed.Incarnation())
			c.nodes[id].identity.Store(next)
			removed.transport.DropPeer(id) // it connects again
		}
		c.eventually("node 1 knows of its removal", func() (bool, string) { return removed.problems.removed.Load(), removed.Problem().Text })

		if err := os.RemoveAll(removed.cfg.DataDir); err != nil {
			t.Fatal(err)
		}
		c.eventually("node 1 misses its files", func() (bool, string) { return removed.FilesProblem().Text != "", "it has no problem" })
		if err := removed.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(removed.cfg.DataDir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the removed node has written its data_dir again: %v", err)
		}
	})
}
