// Package logcache keeps the newest entries of a Raft log in memory, for followers that keep up and for writes to the broker.
// Unlike raft.LogCache it is limited by bytes, because a fixed number of large entries could exhaust the memory. An entry is cached
// only after it is on disk.
package logcache

import (
	"sync"

	"github.com/hashicorp/raft"
)

// entryOverhead is the heap that a cached entry takes besides its data: the raft.Log, and its place in the list.
const entryOverhead = 128

// Log keeps the newest entries of a log in memory, limited by the heap that they take. raft.LogCache limits
// the number of entries, and 128 entries of 8 MiB take a gigabyte. Raft shares the entries' data, which
// is never modified.
type Log struct {
	raft.LogStore
	limit int

	mu    sync.RWMutex // guards what follows
	logs  []*raft.Log  // consecutive, oldest first
	bytes int
}

// New returns a log that keeps limit bytes, and at least one entry.
func New(inner raft.LogStore, limit int) *Log {
	return &Log{LogStore: inner, limit: limit}
}

// Cached returns an entry if it is in memory, else nil.
func (c *Log) Cached(index uint64) *raft.Log {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if len(c.logs) > 0 && index >= c.logs[0].Index && index-c.logs[0].Index < uint64(len(c.logs)) {
		return c.logs[index-c.logs[0].Index]
	}
	return nil
}

// GetLog implements raft.LogStore.
func (c *Log) GetLog(index uint64, log *raft.Log) error {
	if cached := c.Cached(index); cached != nil {
		*log = *cached
		return nil
	}
	return c.LogStore.GetLog(index, log)
}

// StoreLog implements raft.LogStore.
func (c *Log) StoreLog(log *raft.Log) error { return c.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. It caches entries only after they are stored.
func (c *Log) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		if n := len(c.logs); n > 0 && c.logs[n-1].Index+1 != l.Index {
			c.logs = nil
			c.bytes = 0
		}
		// Raft's pointer would keep more alive: the leader's future with its results, or all entries of a follower's request.
		entry := *l
		c.logs = append(c.logs, &entry)
		c.bytes += memoryOf(&entry)
	}
	for c.bytes > c.limit && len(c.logs) > 1 {
		c.dropOldest()
	}
	return nil
}

// memoryOf estimates the heap that a cached entry takes. The allocator rounds a size up by about an eighth, and a large one to
// whole pages of 8 KiB.
func memoryOf(l *raft.Log) int {
	size := cap(l.Data) + cap(l.Extensions)
	return entryOverhead + size + min(size/8, 8<<10)
}

// dropOldest is called with c.mu held.
func (c *Log) dropOldest() {
	c.bytes -= memoryOf(c.logs[0])
	c.logs[0] = nil
	c.logs = c.logs[1:]
}

// DeleteRange implements raft.LogStore. If the end of the log is deleted, other entries take
// its place, so the whole cache is emptied first. If the beginning is deleted, the newer
// entries stay cached.
func (c *Log) DeleteRange(from, to uint64) error {
	c.mu.Lock()
	if n := len(c.logs); n == 0 || from > c.logs[0].Index || to >= c.logs[n-1].Index {
		c.logs = nil
		c.bytes = 0
	}
	for len(c.logs) > 0 && c.logs[0].Index <= to {
		c.dropOldest()
	}
	c.mu.Unlock()
	return c.LogStore.DeleteRange(from, to)
}
