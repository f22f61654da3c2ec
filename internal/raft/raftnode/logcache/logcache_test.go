package logcache

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"lockstep/internal/testkit/liveheap"
)

// countingStore counts the reads that reach the store, and fails writes when told to.
type countingStore struct {
	*raft.InmemStore
	reads int
	fail  error
}

func (s *countingStore) GetLog(i uint64, l *raft.Log) error {
	s.reads++
	return s.InmemStore.GetLog(i, l)
}

func (s *countingStore) StoreLogs(ls []*raft.Log) error {
	if s.fail != nil {
		return s.fail
	}
	return s.InmemStore.StoreLogs(ls)
}

func entries(from, to uint64, term uint64, size int) []*raft.Log {
	var out []*raft.Log
	for i := from; i <= to; i++ {
		out = append(out, &raft.Log{Index: i, Term: term, Data: make([]byte, size)})
	}
	return out
}

func TestCacheHoldsTheNewestByBytes(t *testing.T) {
	s := &countingStore{InmemStore: raft.NewInmemStore()}
	limit := 10 * memoryOf(entries(1, 1, 1, 100)[0])
	c := New(s, limit)
	if err := c.StoreLogs(entries(1, 50, 1, 100)); err != nil {
		t.Fatal(err)
	}
	if c.bytes > limit {
		t.Fatalf("%d bytes are held, %d are allowed", c.bytes, limit)
	}
	var l raft.Log
	for i := uint64(1); i <= 50; i++ {
		if err := c.GetLog(i, &l); err != nil || l.Index != i {
			t.Fatalf("entry %d: got %d, %v", i, l.Index, err)
		}
	}
	if s.reads != 40 {
		t.Errorf("%d reads reached the store, want the 40 oldest", s.reads)
	}
}

func TestCacheDropsDeletedEntries(t *testing.T) {
	s := &countingStore{InmemStore: raft.NewInmemStore()}
	c := New(s, 1<<20)
	if err := c.StoreLogs(entries(1, 10, 1, 10)); err != nil {
		t.Fatal(err)
	}
	if err := c.DeleteRange(6, 10); err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := c.GetLog(7, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Fatalf("a deleted entry is answered: %+v, %v", l, err)
	}
	if err := c.StoreLogs(entries(6, 8, 2, 10)); err != nil {
		t.Fatal(err)
	}
	if err := c.GetLog(7, &l); err != nil || l.Term != 2 {
		t.Fatalf("got term %d, %v; want the entry written anew", l.Term, err)
	}
	if err := c.GetLog(3, &l); err != nil || l.Term != 1 {
		t.Fatalf("got term %d, %v; want the old entry", l.Term, err)
	}
}

func TestCacheHoldsOnlyStoredEntries(t *testing.T) {
	s := &countingStore{InmemStore: raft.NewInmemStore(), fail: errors.New("disk full")}
	c := New(s, 1<<20)
	if err := c.StoreLogs(entries(1, 3, 1, 10)); err == nil {
		t.Fatal("the store's error is swallowed")
	}
	var l raft.Log
	if err := c.GetLog(2, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Fatalf("an entry that was never stored is answered: %v", err)
	}
}

// Deleting the beginning of the log leaves the newest entries in the cache.
func TestCacheSurvivesTrim(t *testing.T) {
	s := &countingStore{InmemStore: raft.NewInmemStore()}
	c := New(s, 1<<20)
	if err := c.StoreLogs(entries(1, 10, 1, 10)); err != nil {
		t.Fatal(err)
	}
	if err := c.DeleteRange(1, 4); err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := c.GetLog(4, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a deleted entry is answered: %v", err)
	}
	s.reads = 0
	for i := uint64(5); i <= 10; i++ {
		if err := c.GetLog(i, &l); err != nil || l.Index != i {
			t.Errorf("entry %d: got %d, %v", i, l.Index, err)
		}
	}
	if s.reads != 0 || c.bytes != 6*memoryOf(&l) {
		t.Errorf("%d reads reached the store, %d bytes are counted", s.reads, c.bytes)
	}
	if err := c.DeleteRange(5, 10); err != nil {
		t.Fatal(err)
	}
	if c.bytes != 0 || len(c.logs) != 0 {
		t.Errorf("%d entries are left of an empty log", len(c.logs))
	}
}

// discardingStore keeps nothing, so that the heap holds only the cache.
type discardingStore struct{ raft.LogStore }

func (discardingStore) StoreLogs([]*raft.Log) error { return nil }

// A leader's entry is a field of Raft's future, and a follower's is an element of its request.
func TestFullCacheTakesItsLimit(t *testing.T) {
	const limit = 2 << 20
	sources := map[string]func() *raft.Log{
		"leader": func() *raft.Log {
			future := new(struct {
				log     raft.Log
				results [512]byte
			})
			return &future.log
		},
		"follower": func() *raft.Log { return &make([]raft.Log, 4)[0] },
	}
	for role, newEntry := range sources {
		for _, size := range []int{0, 30, 85, 1025, 33 << 10} {
			held := liveheap.Of(func() any {
				c := New(discardingStore{}, limit)
				for index := range uint64(3 * limit / (size + 100)) {
					l := newEntry()
					l.Index, l.Data = index+1, make([]byte, size)
					if err := c.StoreLog(l); err != nil {
						t.Fatal(err)
					}
				}
				return c
			})
			ratio := float64(held) / limit
			t.Logf("%s, entries of %d bytes: %.2f times the limit", role, size, ratio)
			if ratio > 1.1 || ratio < 0.7 {
				t.Errorf("%s, entries of %d bytes: the cache takes %d bytes with a limit of %d", role, size, held, limit)
			}
		}
	}
}
