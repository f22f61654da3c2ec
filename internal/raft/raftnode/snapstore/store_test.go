package snapstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func unguarded(_ string, write func() error) error { return write() }

// This node and a leader create a snapshot of the same term and index at the same time. Both
// are kept, although the file store could give them the same name.
func TestTwoSnapshotsOfOneIndex(t *testing.T) {
	s, err := Open(t.TempDir(), "me", unguarded, hclog.NewNullLogger(), nil)
	if err != nil {
		t.Fatal(err)
	}
	snap := Snapshot{Header{7, 3, "me"}, []byte("head"), []byte("tail")}
	content := snap.Encode()
	ended := make(chan error, 20)
	for range cap(ended) {
		go func() {
			sink, err := s.Create(raft.SnapshotVersionMax, 7, 1, raft.Configuration{}, 0, nil)
			if err == nil {
				_, err = sink.Write(content)
			}
			if err == nil {
				err = sink.Close()
			}
			ended <- err
		}()
	}
	for range cap(ended) {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if got, err := s.List(); err != nil || len(got) == 0 || got[0].Index != 7 {
		t.Errorf("kept %v: %v", got, err)
	}
}

// A snapshot does not wait for a wall clock that was put back since the last one.
func TestSnapshotAfterTheClockWasPutBack(t *testing.T) {
	s, err := Open(t.TempDir(), "me", unguarded, hclog.NewNullLogger(), nil)
	if err != nil {
		t.Fatal(err)
	}
	take := func(t *testing.T, index uint64) {
		sink, err := s.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		snap := Snapshot{Header: Header{index, index, "me"}}
		if err := snap.Persist(sink); err != nil {
			t.Fatal(err)
		}
	}
	take(t, 7)
	synctest.Test(t, func(t *testing.T) { // its clock begins in the year 2000
		begin := time.Now()
		take(t, 8)
		take(t, 9)
		if took := time.Since(begin); took > time.Second {
			t.Errorf("two snapshots took %s", took)
		}
	})
	if last, limit := s.Last().Index, s.TrimLimit(); last != 9 || limit != 8 {
		t.Errorf("the newest snapshot is at %d and the log may be trimmed to %d, want 9 and 8", last, limit)
	}
}
