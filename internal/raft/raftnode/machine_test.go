package raftnode

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/snapstore"
)

// storedMachine returns a state machine with a log of entries 1 to last in memory.
func storedMachine(t *testing.T, incarnation string, last uint64) *machine {
	t.Helper()
	m := newMachine(1, func(err error) { t.Errorf("fatal: %v", err) }, nil)
	m.incarnation = incarnation
	disk := newGuardedLog(raft.NewInmemStore(), raft.NewInmemStore(), diskguard.New(testWait, func(error) {}), hclog.NewNullLogger())
	if last > 0 {
		if err := disk.StoreLogs(entries(1, last, 1, 10)); err != nil {
			t.Fatal(err)
		}
	}
	m.logs = disk
	m.disk.Store(disk)
	return m
}

func stateAt(index uint64) []byte {
	g := fsm.NewGroup(1)
	g.Index, g.ClockMs = index, int64(index)
	return g.Encode()
}

func (m *machine) restore(t *testing.T, s snapstore.Snapshot) error {
	t.Helper()
	return m.Restore(io.NopCloser(bytes.NewReader(s.Encode())))
}

func wantCheckpoint(t *testing.T, m *machine, index uint64, clock int64) {
	t.Helper()
	base, err := m.Checkpoint()
	if err != nil {
		t.Fatal(err)
	}
	if base.Index != index || base.ClockMs != clock || m.checkpoint.moved.Get() != index {
		t.Errorf("the checkpoint is at %d with clock %d, announced at %d; want %d and %d", base.Index, base.ClockMs, m.checkpoint.moved.Get(), index, clock)
	}
}

// A node uses the checkpoint in its own snapshot. It does not use another node's, nor one that
// the log does not reach.
func TestRestoreChoosesCheckpoint(t *testing.T) {
	own := snapstore.Snapshot{Index: 90, CheckpointIndex: 40, Incarnation: "me", State: stateAt(88), Checkpoint: stateAt(39)}
	t.Run("own", func(t *testing.T) {
		m := storedMachine(t, "me", 100)
		if err := m.restore(t, own); err != nil {
			t.Fatal(err)
		}
		wantCheckpoint(t, m, 40, 39) // entry 40 held no command
		if m.Applied().Get() != 90 || m.SnapshotsInstalled().Get() != 0 {
			t.Errorf("applied %d, rebased %d", m.Applied().Get(), m.SnapshotsInstalled().Get())
		}
		m.read(func(s *fsm.Group) {
			if s.Index != 88 || s.ClockMs != 88 {
				t.Errorf("the state machine is at %d", s.Index)
			}
		})
		m.SetCheckpoint(30, stateAt(30)) // an older one is ignored
		wantCheckpoint(t, m, 40, 39)
		m.SetCheckpoint(50, stateAt(50))
		wantCheckpoint(t, m, 50, 50)
		if got, err := m.nextSnapshot(); err != nil || got.CheckpointIndex != 50 || got.Incarnation != "me" || !bytes.Equal(got.Checkpoint, stateAt(50)) || !bytes.Equal(got.State, stateAt(88)) {
			t.Errorf("the next snapshot is %+v, %v", got, err)
		}
	})
	t.Run("another's", func(t *testing.T) {
		m := storedMachine(t, "you", 100)
		if err := m.restore(t, own); err != nil {
			t.Fatal(err)
		}
		wantCheckpoint(t, m, 90, 88)
	})
	t.Run("own, and the log does not reach", func(t *testing.T) {
		m := storedMachine(t, "me", 0)
		if err := m.restore(t, own); err != nil {
			t.Fatal(err)
		}
		wantCheckpoint(t, m, 90, 88)
	})
	t.Run("installed", func(t *testing.T) {
		m := storedMachine(t, "me", 20)
		m.received.incoming.Store(90)
		if err := m.restore(t, own); err != nil { // its own snapshot, sent by a leader
			t.Fatal(err)
		}
		wantCheckpoint(t, m, 90, 88)
		if m.SnapshotsInstalled().Get() != 1 || m.disk.Load().replacedUpTo.Load() != 90 {
			t.Error("the replaced log is not reported")
		}
	})
	t.Run("another group's", func(t *testing.T) {
		m := storedMachine(t, "me", 100)
		m.group = 2
		if err := m.restore(t, own); !errors.Is(err, snapstore.ErrDamaged) {
			t.Errorf("taken: %v", err)
		}
	})
}

// nextSnapshot returns the snapshot that Raft would write now.
func (m *machine) nextSnapshot() (*snapstore.Snapshot, error) {
	pending, err := m.Snapshot()
	if err != nil {
		return nil, err
	}
	var sink memorySink
	if err := pending.Persist(&sink); err != nil {
		return nil, err
	}
	return snapstore.Read(bytes.NewReader(sink.Bytes()))
}

type memorySink struct{ bytes.Buffer }

func (*memorySink) ID() string    { return "memory" }
func (*memorySink) Cancel() error { return nil }
func (*memorySink) Close() error  { return nil }

// storesForSnapshots opens the stores of a log, without any snapshot.
func storesForSnapshots(t *testing.T) (*stores, storeConfig) {
	t.Helper()
	cfg := crashedLog(t, StoreWAL, true)
	s, err := openStores(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	if err := s.openSnapshots("me", cfg.logger, nil); err != nil {
		t.Fatal(err)
	}
	return s, cfg
}

// With fewer than two snapshots nothing is deleted, because one may be damaged. After that the
// older one's checkpoint is the limit.
func TestTrimLimitIsOlderCheckpoint(t *testing.T) {
	s, _ := storesForSnapshots(t)
	for _, step := range []struct {
		snap  snapstore.Header
		limit uint64
	}{
		{snapstore.Header{Index: 10, CheckpointIndex: 5, Incarnation: "me"}, 0},
		{snapstore.Header{Index: 20, CheckpointIndex: 15, Incarnation: "me"}, 5},
		{snapstore.Header{Index: 30, CheckpointIndex: 15, Incarnation: "me"}, 15},
		{snapstore.Header{Index: 40, CheckpointIndex: 16, Incarnation: "you"}, 15},
		{snapstore.Header{Index: 50, CheckpointIndex: 42, Incarnation: "me"}, 40},
	} {
		putSnapshot(t, s, 1, snapstore.Snapshot{Header: step.snap})
		if got := s.snaps.TrimLimit(); got != step.limit {
			t.Errorf("with %+v the limit is %d, want %d", step.snap, got, step.limit)
		}
	}
}

// failingSnaps cannot be read.
type failingSnaps struct {
	raft.SnapshotStore
	err error
}

func (s failingSnaps) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) { return nil, nil, s.err }

// If the disk fails to read a snapshot, the node does not start without it. Damaged and
// incomplete snapshots are moved away.
func TestSnapshotsThatCannotBeUsed(t *testing.T) {
	s, cfg := storesForSnapshots(t)
	putSnapshot(t, s, 1, snapstore.Snapshot{Index: 10, CheckpointIndex: 5, Incarnation: "me"})
	putSnapshot(t, s, 1, snapstore.Snapshot{Index: 20, CheckpointIndex: 5, Incarnation: "me"})
	newest := s.snaps.Last().ID
	wrap := func(inner raft.SnapshotStore) raft.SnapshotStore {
		return failingSnaps{inner, &fs.PathError{Op: "read", Path: "state.bin", Err: syscall.EIO}}
	}
	if err := s.openSnapshots("me", cfg.logger, wrap); !errors.Is(err, syscall.EIO) {
		t.Fatalf("a disk that does not read: %v", err)
	}
	dir := filepath.Join(cfg.dir, snapstore.Dir)
	if err := os.Mkdir(filepath.Join(dir, "1-30-1.tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	flip(t, filepath.Join(dir, newest, "state.bin"), 30)
	if err := s.openSnapshots("me", cfg.logger, nil); err != nil {
		t.Fatal(err)
	}
	if got := s.snaps.Last().Index; got != 10 {
		t.Errorf("the newest snapshot is at %d, want 10", got)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 {
		t.Errorf("in the directory: %v, %v", left, err)
	}
	if _, err := os.Stat(filepath.Join(cfg.dir, "damaged-"+newest)); err != nil {
		t.Error(err)
	}
}
