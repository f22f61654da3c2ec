package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"
)

// smallSegments configures a log of small segments.
func smallSegments(t *testing.T) storeConfig {
	return storeConfig{dir: t.TempDir(), kind: StoreWAL, segmentBytes: 64 << 10, timeout: time.Minute, logger: hclog.NewNullLogger(), fatal: func(error) {}}
}

// sealedTail leaves a log whose newest segment is sealed, while its list of segments does not
// say so. A kill between the two steps leaves it like that. It returns the segment and its last
// entry.
func sealedTail(t *testing.T, cfg storeConfig) (path string, last uint64) {
	t.Helper()
	dir := filepath.Join(cfg.dir, "wal")
	segments := func() []string {
		found, err := filepath.Glob(filepath.Join(dir, "*.wal"))
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	s, err := openStores(cfg)
	if err != nil {
		t.Fatal(err)
	}
	before := segments()
	list, err := os.ReadFile(filepath.Join(dir, metadb.FileName))
	if err != nil {
		t.Fatal(err)
	}
	// the write after the sealing one waits for the next segment
	for len(segments()) == len(before) {
		last++
		if err := s.logs.StoreLogs(numbered(last, last, 1)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	after := segments()
	if err := errors.Join(os.Remove(after[len(after)-1]), os.WriteFile(filepath.Join(dir, metadb.FileName), list, 0o600)); err != nil {
		t.Fatal(err)
	}
	s, err = openStores(cfg)
	if err != nil {
		t.Fatal(err)
	}
	last, err = s.logs.LastIndex()
	if err := errors.Join(err, s.close(), os.WriteFile(filepath.Join(dir, metadb.FileName), list, 0o600)); err != nil {
		t.Fatal(err)
	}
	return after[len(after)-2], last
}

// appendMore opens the log, which must end at last, and fills the next segments.
func appendMore(t *testing.T, cfg storeConfig, last uint64) {
	t.Helper()
	for range 3 {
		s, err := openStores(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.logs.LastIndex(); err != nil || got != last {
			t.Errorf("the log ends at %d, want %d: %v", got, last, err)
		}
		for range 50 {
			last++
			if err := s.logs.StoreLogs(numbered(last, last, 1)); err != nil {
				t.Fatalf("entry %d: %v", last, err)
			}
		}
		for i := uint64(1); i <= last; i++ {
			if err := s.disk.GetLog(i, new(raft.Log)); err != nil {
				t.Fatalf("entry %d of %d: %v", i, last, err)
			}
		}
		if err := s.close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A node that is killed while a segment is sealed has its whole log after a restart, and can
// write.
func TestKillWhileASegmentIsSealed(t *testing.T) {
	cfg := smallSegments(t)
	_, last := sealedTail(t, cfg)
	appendMore(t, cfg, last)
}

// The same holds if the power fails during the sealing write, which is lost.
func TestPowerCutWhileASegmentIsSealed(t *testing.T) {
	cfg := smallSegments(t)
	path, last := sealedTail(t, cfg)
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	end := len(strings.TrimRight(string(raw), "\x00"))
	clear(raw[(end-1500)/walSector*walSector : ((end-1500)/walSector+1)*walSector])
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	appendMore(t, cfg, last-1)
}

// A killed process may have written entries without syncing them. After the next start they
// count. So from then on they must survive a power cut, also in a segment that is never written
// again.
func TestPowerCutAfterAKill(t *testing.T) {
	for n := 1; n <= 80; n++ {
		disk := newSimDisk(uint64(n), 1)
		cfg := smallSegments(t)
		cfg.segmentBytes, cfg.hooks.files = 16<<10, disk.files()
		open := func() (*stores, uint64) {
			s, err := openStores(cfg)
			if err != nil {
				t.Fatalf("killed at write %d: %v", n, err)
			}
			last, err := s.logs.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			return s, last
		}
		s, last := open()
		disk.arrange(diskPlan{in: n})
		for s.logs.StoreLogs(numbered(last+1, last+1, 1)) == nil {
			last++
		}
		_ = s.close()
		disk.restart()
		s, last = open()
		for range 3 {
			last++
			if err := s.logs.StoreLogs(numbered(last, last, 1)); err != nil {
				t.Fatalf("killed at write %d, entry %d: %v", n, last, err)
			}
		}
		if err := errors.Join(s.close(), disk.powerCut()); err != nil {
			t.Fatal(err)
		}
		s, got := open()
		for i := uint64(1); i <= last; i++ {
			if err := s.disk.GetLog(i, new(raft.Log)); err != nil {
				t.Errorf("killed at write %d: entry %d of %d, the log ends at %d: %v", n, i, last, got, err)
				break
			}
		}
		if err := s.close(); err != nil {
			t.Fatal(err)
		}
	}
}

// If the next segment cannot be created, the error has the reason, such as a full disk.
func TestNextSegmentCannotBegin(t *testing.T) {
	cfg := smallSegments(t)
	s, err := openStores(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(2); i < 100; i++ { // block every name that the next segment may get
		name := segment.FileName(types.SegmentInfo{ID: 1, BaseIndex: i})
		if err := os.WriteFile(filepath.Join(cfg.dir, "wal", name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := uint64(1); err == nil && i < 100; i++ {
		err = s.logs.StoreLogs(numbered(i, i, 1))
	}
	if !errors.Is(err, os.ErrExist) {
		t.Errorf("the error lacks the cause: %v", err)
	}
	_ = s.close()
}

// If another process has the list of segments open, the node reports that and does not wait.
func TestLogOpenInAnotherProcess(t *testing.T) {
	cfg := smallSegments(t)
	s, err := openStores(cfg)
	if err := errors.Join(err, s.close()); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(filepath.Join(cfg.dir, "wal", metadb.FileName), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	said := make(chan error, 1)
	go func() {
		_, err := openStores(cfg)
		said <- err
	}()
	select {
	case err = <-said:
	case <-time.After(20 * time.Second):
		err = fmt.Errorf("it is waited for")
	}
	if err == nil || !strings.Contains(err.Error(), "another process has") {
		t.Error(err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}
