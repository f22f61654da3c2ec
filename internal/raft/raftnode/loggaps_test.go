package raftnode

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/snapstore"
)

func (s *stores) gaps() []gap { return s.disk.marks.knownGaps() }

// installed stores a leader's snapshot, without restoring it.
func (s *stores) installed(t *testing.T, index uint64) {
	t.Helper()
	sink, err := s.snaps.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	state := fsm.NewGroup(1).Encode()
	snap := snapstore.Snapshot{Index: index, CheckpointIndex: index, Incarnation: "leader", State: state, Checkpoint: state}
	if _, err := sink.Write(snap.Encode()); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
}

// openWithGaps opens the stores like a starting node, and checks the gaps.
func openWithGaps(t *testing.T, cfg storeConfig, want []gap) *stores {
	t.Helper()
	s, err := openStores(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.openSnapshots("me", cfg.logger, nil), s.check("me")); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(s.gaps(), want) {
		t.Fatalf("gaps %v, want %v", s.gaps(), want)
	}
	return s
}

// The entries that a leader's snapshot replaced are remembered, wherever the process ends, and
// also if the log was empty.
func TestLogGapsAreSaved(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		cfg := crashedLog(t, kind, true) // entries 1 to 50
		open := func(want ...gap) *stores { return openWithGaps(t, cfg, want) }
		closed := func(s *stores) {
			t.Helper()
			if err := s.close(); err != nil {
				t.Fatal(err)
			}
		}
		s := open()
		s.installed(t, 90)
		closed(s) // before the log was deleted
		s = open(gap{50, 90})
		s.installed(t, 120) // on an empty log
		closed(s)           // before the gap was recorded
		s = open(gap{50, 120})
		if err := s.logs.StoreLogs(numbered(121, 130, 1)); err != nil {
			t.Fatal(err)
		}
		s.installed(t, 125) // inside the log: no gap
		closed(s)
		s = open(gap{50, 120})
		s.installed(t, 200)
		s.disk.replacedUpTo.Store(200)
		early := newMachine(1, nil, nil)
		early.disk.Store(s.disk)
		if got := early.Missing(); got != 200 { // the applier already reads from the snapshot on
			t.Errorf("before the old log is removed, entries up to %d are missing", got)
		}
		if err := s.disk.DeleteRange(121, 130); err != nil {
			t.Fatal(err)
		}
		closed(s)
		s = open(gap{50, 120}, gap{130, 200})
		m := newMachine(1, nil, nil)
		m.disk.Store(s.disk)
		m.publish(200, versions{})
		if err := m.replaceLog(300); err != nil { // on an empty log
			t.Fatal(err)
		}
		for index, want := range map[uint64]bool{50: false, 51: true, 120: true, 121: false, 130: false, 131: true, 300: true, 301: false} {
			if m.Never(index) != want {
				t.Errorf("entry %d was never here: %t", index, !want)
			}
		}
		closed(s)
	})
}

func TestDamagedGaps(t *testing.T) {
	numbers := func(ns ...uint64) (raw []byte) {
		for _, n := range ns {
			raw = binary.BigEndian.AppendUint64(raw, n)
		}
		return raw
	}
	for _, raw := range [][]byte{{1}, numbers(1), numbers(5, 5), numbers(6, 5), numbers(1, 5, 4, 8), numbers(1, 5, 5, 8)} {
		if g, err := decodeGaps(raw); !errors.Is(err, errGaps) {
			t.Errorf("%x: %v, %v", raw, g, err)
		}
	}
	if g, err := decodeGaps(numbers(0, 5, 7, 9)); err != nil || !slices.Equal(g, []gap{{0, 5}, {7, 9}}) {
		t.Errorf("%v, %v", g, err)
	}
}
