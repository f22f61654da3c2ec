package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// checkpoint is the state machine as of an index that the local broker has flushed. After a restart the
// applier replays the log from there.
type checkpoint struct {
	mu    sync.Mutex // guards what follows
	index uint64
	state []byte // encoded; nil is the state of an empty log. Never changed.

	moved watch.Index // equals index

	snapshotSize atomic.Int64 // of the snapshot that last saved or restored it
}

func (c *checkpoint) get() (index uint64, state []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index, c.state
}

func (c *checkpoint) set(index uint64, state []byte) {
	c.mu.Lock()
	c.index = index
	c.state = state
	c.mu.Unlock()
	c.moved.Set(index)
}

// advance moves the checkpoint to index if that is higher, and reports whether it did.
func (c *checkpoint) advance(index uint64, state []byte) bool {
	c.mu.Lock()
	if index <= c.index {
		c.mu.Unlock()
		return false
	}
	c.index = index
	c.state = state
	c.mu.Unlock()
	c.moved.Set(index)
	return true
}

// retained returns the log bytes that cannot be trimmed, and the limit above which producers block. The retained bytes follow the
// checkpoint or the floor, whichever is lower. The floor is the lowest checkpoint of the nodes for which the log keeps entries, and
// exists only in a cluster with a witness.
func (m *machine) retained() (retained, limit int64) {
	disk := m.disk.Load()
	if disk == nil {
		return 0, m.limit
	}
	after := disk.floor.Index()
	if !m.witness {
		after = min(after, m.checkpoint.moved.Get())
	}
	return disk.sizes.BytesAfter(after), disk.floor.Limit(m.limit)
}

// The rest of this file implements apply.Log. Any goroutine may call these methods.

// Entry implements apply.Log.
func (m *machine) Entry(index uint64) ([]byte, error) {
	var l raft.Log
	if err := m.logs.GetLog(index, &l); err != nil {
		return nil, fmt.Errorf("read the raft log: %w", err)
	}
	if l.Type != raft.LogCommand {
		return nil, nil
	}
	return l.Data, nil
}

// Applied implements apply.Log.
func (m *machine) Applied() *watch.Index { return &m.applied }

// SnapshotsInstalled implements apply.Log.
func (m *machine) SnapshotsInstalled() *watch.Index { return &m.received.installs }

// Checkpoint implements apply.Log. The Index of the returned state may be that of one of Raft's own entries, which have no commands.
func (m *machine) Checkpoint() (*fsm.Group, error) {
	index, raw := m.checkpoint.get()
	if raw == nil {
		return fsm.NewGroup(m.group), nil
	}
	g, err := fsm.DecodeGroup(raw)
	if err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	g.Index = max(g.Index, index)
	g.DropCoordinatorState()
	return g, nil
}

// SetCheckpoint implements apply.Log. The next snapshot makes the checkpoint durable. The
// caller must not change state afterwards. If a leader's snapshot moved the checkpoint
// further, nothing happens.
func (m *machine) SetCheckpoint(index uint64, state []byte) {
	if m.checkpoint.advance(index, state) {
		m.onProgress(0)
	}
}

// Gone implements apply.Log: err means that the log no longer has the entry.
func (m *machine) Gone(err error) bool { return errors.Is(err, raft.ErrLogNotFound) }

// Bytes implements apply.Log. With a floor it reports a lower limit, so that the applier checkpoints early: the other nodes
// and their producers wait for this node's checkpoint.
func (m *machine) Bytes() (retained, limit int64) {
	disk := m.disk.Load()
	if disk == nil {
		return 0, m.limit
	}
	limit = disk.floor.Limit(m.limit)
	if disk.floor.Get() != nil {
		limit -= limit / 4
	}
	return disk.sizes.BytesAfter(m.checkpoint.moved.Get()), limit
}

// Never implements apply.Log: a leader's snapshot skipped the entry, so this log never had it.
func (m *machine) Never(index uint64) bool {
	disk := m.disk.Load()
	return disk != nil && slices.ContainsFunc(disk.marks.knownGaps(), func(g gap) bool { return g.after < index && index <= g.upTo })
}

// Missing implements apply.Log: the newest index that a leader's snapshot skipped, 0 if none.
func (m *machine) Missing() uint64 {
	disk := m.disk.Load()
	if disk == nil {
		return 0
	}
	missing := disk.replacedUpTo.Load() // Raft may not have deleted the log and recorded the gap yet
	if gaps := disk.marks.knownGaps(); len(gaps) > 0 {
		missing = max(missing, gaps[len(gaps)-1].upTo)
	}
	return missing
}
