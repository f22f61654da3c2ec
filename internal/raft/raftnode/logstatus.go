package raftnode

import (
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// LogStatus describes a group's log and snapshots. The numbers are read one after the other,
// while the log grows.
type LogStatus struct {
	FirstIndex uint64 `json:"first_index"` // 0: the log is empty
	LastIndex  uint64 `json:"last_index"`
	LogBytes   int64  `json:"log_bytes"` // readable entries, without the store's overhead

	CheckpointIndex uint64 `json:"tail_index"`  // the broker's durable index as of the last checkpoint
	RetainedBytes   int64  `json:"held_bytes"`  // entries that cannot be trimmed until brokers flush them
	LimitBytes      int64  `json:"limit_bytes"` // above it leaders accept no new records
	Throttled       bool   `json:"throttled"`

	SnapshotIndex uint64 `json:"snapshot_index"` // 0: none was taken

	// DiskBytes is the size of the group's directory, at most diskFresh ago.
	DiskBytes int64 `json:"disk_bytes"`
}

// diskFresh is how long the size of a directory is cached.
const diskFresh = 3 * time.Second

// diskUse caches the size of a directory. The zero value is ready to use.
type diskUse struct {
	mu    sync.Mutex // guards what follows
	bytes int64
	at    time.Time
}

// of returns the size of a directory on disk. It ignores files that are deleted meanwhile.
func (u *diskUse) of(dir string) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.at.IsZero() && time.Since(u.at) < diskFresh {
		return u.bytes
	}
	var sum int64
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return nil
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			sum += st.Blocks * 512 // allocated blocks: the files of raft-wal are sparse
		}
		return nil
	})
	u.bytes = sum
	u.at = time.Now()
	return u.bytes
}

// LogStatus describes the group's log and snapshots, the zero value before the node is a
// member. Any goroutine.
func (g *Group) LogStatus() LogStatus {
	i := g.running.Load()
	if i == nil {
		return LogStatus{}
	}
	s := i.stores
	st := LogStatus{LogBytes: s.disk.sizes.TotalBytes(), CheckpointIndex: g.CheckpointIndex(), Throttled: g.limiter.full.Get(),
		DiskBytes: g.disk.of(s.dir)}
	st.RetainedBytes, st.LimitBytes = g.machine.retained()
	st.FirstIndex, st.LastIndex = s.disk.sizes.Span()
	st.SnapshotIndex = s.snaps.Last().Index
	return st
}

// LogBytes returns the size of the entries after one index and up to another, as far as the log
// still has them; 0 before the node is a member. Any goroutine.
func (g *Group) LogBytes(after, to uint64) int64 {
	disk := g.machine.disk.Load()
	if disk == nil {
		return 0
	}
	return disk.sizes.BytesBetween(after, to)
}

// CheckpointIndex is the durable index as of the last checkpoint. Any goroutine.
func (g *Group) CheckpointIndex() uint64 { return g.machine.checkpoint.moved.Get() }
