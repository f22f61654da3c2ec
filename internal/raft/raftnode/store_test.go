package raftnode

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/raft/raftnode/ballot"
	"lockstep/internal/raft/raftnode/diskguard"
)

// brokenStore fails or hangs when told to. Set its fields before use.
type brokenStore struct {
	raft.LogStore
	raft.StableStore
	fail atomic.Pointer[error]
	hang chan struct{} // if set, writes wait until it is closed
	hung atomic.Bool
}

func (s *brokenStore) trouble() error {
	if s.hung.Load() {
		<-s.hang
	}
	if err := s.fail.Load(); err != nil {
		return *err
	}
	return nil
}

func (s *brokenStore) StoreLogs(ls []*raft.Log) error {
	if err := s.trouble(); err != nil {
		return err
	}
	return s.LogStore.StoreLogs(ls)
}

func (s *brokenStore) SetUint64(k []byte, v uint64) error {
	if err := s.trouble(); err != nil {
		return err
	}
	return s.StableStore.SetUint64(k, v)
}

func newBrokenStore() *brokenStore {
	mem := raft.NewInmemStore()
	return &brokenStore{LogStore: mem, StableStore: mem, hang: make(chan struct{})}
}

// After a failed write there are no more writes, and fatal is called once.
func TestGuardLatchesAnError(t *testing.T) {
	var mu sync.Mutex
	var told []error
	g := diskguard.New(time.Minute, func(err error) {
		mu.Lock()
		defer mu.Unlock()
		told = append(told, err)
	})
	s := newBrokenStore()
	logs := newGuardedLog(s, raft.NewInmemStore(), g, hclog.NewNullLogger())
	stable := g.Stable(s, nil)
	if err := logs.StoreLogs(entries(1, 1, 1, 10)); err != nil {
		t.Fatal(err)
	}
	eio := errors.New("input/output error")
	s.fail.Store(&eio)
	if err := logs.StoreLogs(entries(2, 2, 1, 10)); !errors.Is(err, eio) {
		t.Fatalf("the error is lost: %v", err)
	}
	s.fail.Store(nil) // the disk reports no more errors, but the data may be lost
	if err := logs.StoreLogs(entries(2, 2, 1, 10)); !errors.Is(err, eio) {
		t.Fatalf("a write after a failed one: %v", err)
	}
	if err := logs.DeleteRange(1, 1); !errors.Is(err, eio) {
		t.Fatalf("a deletion after a failed write: %v", err)
	}
	if err := stable.Set([]byte("k"), []byte("v")); !errors.Is(err, eio) {
		t.Fatalf("a vote after a failed write: %v", err)
	}
	if last, err := s.LastIndex(); err != nil || last != 1 {
		t.Errorf("last index is %d, %v: something was written after the failure", last, err)
	}
	mu.Lock()
	defer mu.Unlock()
	if len(told) != 1 || !errors.Is(told[0], eio) {
		t.Errorf("fatal got %v, want the error once", told)
	}
}

// If its term cannot be stored, Raft would panic. The guard ends the goroutine instead.
func TestGuardKeepsRaftFromPanicking(t *testing.T) {
	g := diskguard.New(time.Minute, func(error) {})
	s := newBrokenStore()
	eio := errors.New("input/output error")
	s.fail.Store(&eio)
	returned := make(chan bool, 1)
	go func() {
		back := false
		defer func() { returned <- back }()
		_ = ballot.New(g.Stable(s, nil)).SetUint64([]byte("CurrentTerm"), 7)
		back = true
	}()
	if <-returned {
		t.Fatal("a term counts as stored that is not, or Raft panics")
	}
}

// fatal is called while a write still hangs.
func TestGuardReportsHangingWrite(t *testing.T) {
	told := make(chan error, 2)
	g := diskguard.New(10*time.Millisecond, func(err error) { told <- err })
	s := newBrokenStore()
	s.hung.Store(true)
	done := make(chan error, 1)
	logs := newGuardedLog(s, raft.NewInmemStore(), g, hclog.NewNullLogger())
	go func() { done <- logs.StoreLogs(entries(1, 1, 1, 10)) }()
	select {
	case err := <-told:
		if !strings.Contains(err.Error(), "hangs") {
			t.Errorf("fatal got %v", err)
		}
	case <-time.After(testWait):
		t.Fatal("fatal was not called")
	}
	close(s.hang)
	t.Logf("the hanging write ended with %v", <-done)
	if err := logs.StoreLogs(entries(2, 2, 1, 10)); err == nil {
		t.Error("a write after one that hung is let through")
	}
}

func entries(from, to uint64, term uint64, size int) []*raft.Log {
	var out []*raft.Log
	for i := from; i <= to; i++ {
		out = append(out, &raft.Log{Index: i, Term: term, Data: make([]byte, size)})
	}
	return out
}
