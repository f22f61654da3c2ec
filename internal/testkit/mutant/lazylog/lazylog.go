// Package lazylog is a Raft log that acknowledges entries before they are on disk. The mutants drop-fsync and
// count-unwritten-leader use it.
package lazylog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// laziness is how long entries stay in memory while Raft believes that they are on disk.
const laziness = 2 * time.Second

// New wraps a log. While lazy returns true, the wrapper acknowledges entries before it writes them.
func New(s raft.LogStore, lazy func() bool) raft.LogStore {
	return &lazyLog{LogStore: s, lazy: lazy, waiting: make(map[uint64]*raft.Log)}
}

type lazyLog struct {
	raft.LogStore
	lazy        func() bool
	mu          sync.Mutex
	waiting     map[uint64]*raft.Log // not on disk yet
	first, last uint64               // indexes of waiting; last is 0 if there are none
}

func (s *lazyLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *lazyLog) StoreLogs(ls []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ls[0].Index == 1 || !s.lazy() { // the store is closed after the first configuration
		s.writeLocked()
		return s.LogStore.StoreLogs(ls)
	}
	if s.last == 0 {
		s.first = ls[0].Index
		time.AfterFunc(laziness, s.write)
	}
	for _, l := range ls {
		s.waiting[l.Index] = l
	}
	s.last = ls[len(ls)-1].Index
	return nil
}

func (s *lazyLog) write() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeLocked()
}

func (s *lazyLog) writeLocked() {
	if s.last == 0 {
		return
	}
	var ls []*raft.Log
	for i := s.first; i <= s.last; i++ {
		ls = append(ls, s.waiting[i])
	}
	_ = s.LogStore.StoreLogs(ls) // a simulated process may be gone by now
	clear(s.waiting)
	s.first, s.last = 0, 0
}

func (s *lazyLog) GetLog(index uint64, out *raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.waiting[index]; l != nil {
		*out = *l
		return nil
	}
	return s.LogStore.GetLog(index, out)
}

func (s *lazyLog) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, err := s.LogStore.FirstIndex()
	if err == nil && first == 0 {
		first = s.first
	}
	return first, err
}

func (s *lazyLog) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last > 0 {
		return s.last, nil
	}
	return s.LogStore.LastIndex()
}

func (s *lazyLog) DeleteRange(from, to uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeLocked()
	return s.LogStore.DeleteRange(from, to)
}
