package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/diskguard"
)

// A node with a damaged log starts no group, so it does not vote. Its peers go on.
func TestDamagedNodeDoesNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.EntryBytes = 8 << 10 })
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		c.load(256<<10, 8<<10)
		c.stop(3)
		path, at := walEntry(t, groupDir(c.dataDir(3), 1), 10)
		flip(t, path, at)
		n := c.newNode(c.config(3))
		if err := n.Init(); err != nil {
			t.Fatal(err)
		}
		err := n.Open()
		if !errors.Is(err, errDamaged) || !strings.Contains(err.Error(), "members replace") {
			t.Fatalf("a node with a damaged log opens: %v", err)
		}
		if n.Group(1).Raft() != nil {
			t.Fatal("the damaged group runs")
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		c.load(64<<10, 8<<10)
	})
}

// The layout of raft-wal's segments, for tests that damage them.
const (
	walFileHeader  = 32
	walFrameHeader = 8
	walFrameEntry  = 1
	walFrameCommit = 3
	walSector      = 512
)

// walEntry returns the position of an entry's data in a WAL directory.
func walEntry(t *testing.T, dir string, nth int) (path string, at int64) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatal("no segments", err)
	}
	raw, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	pos := walFileHeader
	for pos+walFrameHeader < len(raw) {
		n := int(raw[pos+4]) | int(raw[pos+5])<<8 | int(raw[pos+6])<<16
		switch raw[pos] {
		case walFrameCommit:
			n = 0
		case walFrameEntry:
			nth--
			if nth == 0 {
				return files[0], int64(pos + walFrameHeader + n/2)
			}
		default:
			t.Fatalf("frame of type %d", raw[pos])
		}
		pos += walFrameHeader + (n+7)/8*8
	}
	t.Fatal("not so many entries")
	return "", 0
}

// If a running node finds damage in its log, it stops, because it must not vote on such a log.
func TestDamageFoundWhileRunning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.EntryBytes = 8 << 10 })
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		c.load(256<<10, 8<<10)
		sick := c.leader(1)
		id := sick.cfg.NodeID
		c.stop(id)
		c.start(id) // with an empty cache
		sick = c.nodes[id]
		path, at := walEntry(t, groupDir(c.dataDir(id), 1), 10)
		flip(t, path, at)
		log := sick.Group(1).Log()
		var bad error
		for i := uint64(1); i < 20 && bad == nil; i++ {
			_, bad = log.Entry(i)
		}
		if !errors.Is(bad, errDamaged) || log.Gone(bad) {
			t.Fatalf("a damaged entry reads as %v", bad)
		}
		select {
		case <-sick.Failed():
		case <-c.ctx().Done():
			t.Fatal("the node goes on")
		}
		if err := sick.Err(); !strings.Contains(err.Error(), "members replace") {
			t.Errorf("no next step: %v", err)
		}
		if err := sick.Group(1).running.Load().stores.stable.Set([]byte("k"), []byte("v")); err == nil {
			t.Error("the node could still store a vote")
		}
		delete(c.nodes, id)
		c.load(64<<10, 8<<10)
		if err := sick.Close(); err != nil {
			t.Error(err)
		}
	})
}

// brokenSnaps fails to write a snapshot when err is set.
type brokenSnaps struct {
	raft.SnapshotStore
	fail *atomic.Pointer[error]
}

type brokenSink struct {
	raft.SnapshotSink
	fail *atomic.Pointer[error]
}

func (s *brokenSnaps) Create(v raft.SnapshotVersion, i, term uint64, c raft.Configuration, ci uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	k, err := s.SnapshotStore.Create(v, i, term, c, ci, tr)
	return &brokenSink{k, s.fail}, err
}

func (k *brokenSink) Write(p []byte) (int, error) {
	if err := k.fail.Load(); err != nil {
		return 0, *err
	}
	return k.SnapshotSink.Write(p)
}

type brokenStable struct {
	raft.StableStore
	fail *atomic.Pointer[error]
}

func (s *brokenStable) Set(k, v []byte) error {
	if err := s.fail.Load(); err != nil {
		return *err
	}
	return s.StableStore.Set(k, v)
}

func (s *brokenStable) SetUint64(k []byte, v uint64) error {
	if err := s.fail.Load(); err != nil {
		return *err
	}
	return s.StableStore.SetUint64(k, v)
}

// If the disk is full or fails, the node stops with the cause and advice, whatever it was
// writing. The others go on.
func TestBrokenDiskEndsTheNode(t *testing.T) {
	for _, tc := range []struct {
		what   string
		err    error
		advice string
	}{
		{"log", syscall.ENOSPC, diskguard.AdviceFull},
		{"log", syscall.EIO, diskguard.AdviceDisk},
		{"snapshot", syscall.ENOSPC, diskguard.AdviceFull},
		{"snapshot", syscall.EIO, diskguard.AdviceDisk},
		{"vote", syscall.ENOSPC, diskguard.AdviceFull},
	} {
		t.Run(fmt.Sprintf("%s/%v", tc.what, tc.err), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				testBrokenDisk(t, tc.what, tc.err, tc.advice)
			})
		})
	}
}

// TestBrokenDiskAtTheStart: a write of the term that fails ends the goroutine that starts
// Raft. Nothing keeps the files locked then.
func TestBrokenDiskAtTheStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.start(1)
		c.waitReady()
		c.stop(1)
		var disk breakableDisk
		var full error = syscall.ENOSPC
		disk.other.Store(&full)
		c.startHooked(1, disk.hooks("vote"))
		<-c.nodes[1].Failed()
		if err := c.nodes[1].Err(); !errors.Is(err, full) {
			t.Error(err)
		}
		c.stop(1)
		c.start(1)
		c.waitReady()
	})
}

// breakableDisk is the disk of a node whose writes fail when told to.
type breakableDisk struct {
	log   atomic.Pointer[brokenStore] // of group 1
	other atomic.Pointer[error]       // the error of all writes of snapshots, terms and votes
}

func (d *breakableDisk) hooks(what string) testHooks {
	h := testHooks{
		log: func(group uint32, inner raft.LogStore) raft.LogStore {
			s := &brokenStore{LogStore: inner}
			if group == 1 {
				d.log.Store(s)
			}
			return s
		},
		snaps:  func(_ uint32, inner raft.SnapshotStore) raft.SnapshotStore { return &brokenSnaps{inner, &d.other} },
		stable: func(_ uint32, inner raft.StableStore) raft.StableStore { return &brokenStable{inner, &d.other} },
	}
	if what == "snapshot" {
		h.stable = nil
	}
	return h
}

func testBrokenDisk(t *testing.T, what string, cause error, advice string) {
	disks := make(map[int32]*breakableDisk)
	c := newTestCluster(t, 3, smallLogs(StoreWAL))
	for id := range c.peers {
		disks[id] = new(breakableDisk)
		c.startHooked(id, disks[id].hooks(what))
	}
	c.waitReady()
	c.openLoad()
	sick := c.leader(1)
	id := sick.cfg.NodeID
	switch what {
	case "log":
		disks[id].log.Load().fail.Store(&cause)
		sick.Group(1).Propose(fsm.AppendCommand(loadTP, loadBatch(100)), func(_ fsm.Result, err error) {
			if err == nil {
				t.Error("acknowledged, though it was not written")
			}
		})
	case "snapshot":
		disks[id].other.Store(&cause)
		for range 100 {
			sick.Group(1).Propose(fsm.AppendCommand(loadTP, loadBatch(8<<10)), func(fsm.Result, error) {})
		}
	case "vote":
		disks[id].other.Store(&cause)
		// Another node leads in a new term, which this node must store.
		to := id%3 + 1
		if err := sick.Group(1).Transfer(c.ctx(), to, "a test wants it"); err != nil {
			t.Log("transfer:", err)
		}
	}
	select {
	case <-sick.Failed():
	case <-c.ctx().Done():
		t.Fatal("the node goes on")
	}
	if err := sick.Err(); !errors.Is(err, cause) || !strings.Contains(err.Error(), advice) {
		t.Errorf("the error does not name cause and next step: %v", err)
	}
	delete(c.nodes, id)
	c.load(64<<10, 8<<10) // the others elect and go on
	if err := sick.Close(); err != nil {
		t.Error(err)
	}
}
