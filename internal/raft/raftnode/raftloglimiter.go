package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// warnAgain is the shortest time between two warnings that a log is over its limit. Near the
// limit that may change several times a second.
const warnAgain = time.Minute

// At startup a node replays the entries after the newest snapshot. For small entries, the replay time depends on their number rather
// than their size, so a snapshot is also due after snapshotEntries entries. A large state is more expensive to write and to load, so
// the threshold rises to one entry for every snapshotBytesPerEntry bytes of the last snapshot.
const (
	snapshotEntries       = 20_000
	snapshotBytesPerEntry = 256
)

// raftLogLimiter bounds a group's log in bytes. It snapshots when enough was applied, or enough could be
// trimmed. It delays new records while the log after the checkpoint is over its limit. Raft's own trigger
// counts only entries, and checks only every few minutes.
type raftLogLimiter struct {
	log           hclog.Logger
	snapshotBytes int64 // bytes between two snapshots
	retain        int64
	machine       *machine
	disk          *guardedLog
	applied       atomic.Int64  // bytes after the last snapshot
	entries       atomic.Int64  // applied after the last snapshot
	due           chan struct{} // capacity 1
	mu            sync.Mutex    // held while full is set; guards warned and warnedAt
	warned        bool
	warnedAt      time.Time
	full          watch.Value[bool]
	followers     followers
}

func newRaftLogLimiter(log hclog.Logger, snapshotBytes, retain int64) *raftLogLimiter {
	return &raftLogLimiter{log: log, snapshotBytes: snapshotBytes, retain: retain, due: make(chan struct{}, 1)}
}

// connect connects the stores with the state machine. Call it before Raft starts.
func (l *raftLogLimiter) connect(m *machine, s *stores) {
	l.machine = m
	l.disk = s.disk
	m.logs = s.logs
	m.incarnation = s.snaps.Incarnation
	m.disk.Store(s.disk)
	m.onProgress = l.noteProgress
	s.snaps.OnInstalled = m.received.incoming.Store
	s.disk.onResize = l.updateFull
}

// noteProgress is called with the bytes applied, or with 0 when the checkpoint or the floor moved. It never blocks.
func (l *raftLogLimiter) noteProgress(bytes int) {
	if bytes == 0 {
		l.updateFull()
		if l.deletableBytes() >= l.snapshotBytes {
			watch.Signal(l.due)
		}
		return
	}

	applied := l.applied.Add(int64(bytes))
	entries := l.entries.Add(1)
	if applied >= l.snapshotBytes || entries >= max(snapshotEntries, l.machine.checkpoint.snapshotSize.Load()/snapshotBytesPerEntry) {
		watch.Signal(l.due)
	}
}

// deletableBytes returns how much of the log could be deleted after a new snapshot.
func (l *raftLogLimiter) deletableBytes() int64 {
	retained, _ := l.machine.retained()
	return l.disk.sizes.TotalBytes() - max(retained, l.retain)
}

// updateFull sets full, which makes new records wait.
func (l *raftLogLimiter) updateFull() {
	l.mu.Lock()
	defer l.mu.Unlock()
	retained, limit := l.machine.retained()
	wasFull := l.full.Get()
	margin := limit / 8 // hysteresis, so that full does not flap
	if full := retained > limit || wasFull && retained > limit-margin; full != wasFull {
		if now := time.Now(); full && now.Sub(l.warnedAt) >= warnAgain {
			l.warned = true
			l.warnedAt = now
			l.warnFull(retained, limit)
		} else if !full && l.warned {
			l.warned = false
			l.log.Info("the raft log is below its limit again", "held", retained, "limit", limit)
		}
		l.full.Set(full)
	}
}

func (l *raftLogLimiter) warnFull(retained, limit int64) {
	if f := l.disk.floor.Get(); f != nil {
		l.log.Warn("the raft log is over its limit: new records wait until every broker has the committed records on its disk",
			"held", retained, "limit", limit, "checkpoints", fmt.Sprint(f.Checkpoints), "next", "bring back the node with the lowest checkpoint, or run lockstep members excuse NODE")
		return
	}
	l.log.Warn("the raft log is over its limit: if this node leads or the majority needs it, new records wait until the broker has the committed records on its disk",
		"held", retained, "limit", limit, "tail", l.machine.checkpoint.moved.Get())
}

// run takes snapshots until the context ends.
func (l *raftLogLimiter) run(ctx context.Context, r *raft.Raft) {
	failing := false
	for range watch.Each(ctx, l.due) {
		l.applied.Store(0)
		l.entries.Store(0)
		err := r.Snapshot().Error()
		switch {
		case err == nil:
			failing = false
		case errors.Is(err, raft.ErrNothingNewToSnapshot), errors.Is(err, raft.ErrRaftShutdown), failing:
		default:
			failing = true
			l.log.Warn("cannot take a snapshot; the next one is tried when it is due", "error", err)
		}
	}
}
