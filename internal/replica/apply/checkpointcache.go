package apply

import (
	"fmt"
	"sync"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/sys/failpoint"
)

// checkpointCache caches a Raft group's newest checkpoint, so that many restarting lanes decode it only once.
type checkpointCache struct {
	checkpointIndex atomic.Uint64 // of the newest known checkpoint

	cacheMu       sync.Mutex // guards what follows
	cached        *fsm.Group // never modified; nil: read it again
	cachedVersion uint64     // SnapshotsInstalled when it was read
	loadedVersion uint64     // SnapshotsInstalled when the feeder loaded its newest checkpoint
}

// checkpoint returns the newest checkpoint, which the caller must not modify. Any goroutine may call it.
func (f *feeder) checkpoint() (*fsm.Group, error) {
	f.cache.cacheMu.Lock()
	defer f.cache.cacheMu.Unlock()
	n := f.log.SnapshotsInstalled().Get() // read first, so that a snapshot installed meanwhile invalidates the cache
	if f.cache.cached != nil && f.cache.cachedVersion == n {
		return f.cache.cached, nil
	}
	g, err := f.log.Checkpoint()
	if err != nil {
		return nil, fmt.Errorf("read the checkpoint of group %d: %w", f.id, err)
	}
	f.cache.cached = g
	f.cache.cachedVersion = n
	f.cache.raiseCheckpointIndex(g.Index)
	return g, nil
}

// raiseCheckpointIndex never lowers the index: a leader's snapshot may be newer than this node's own checkpoint.
func (c *checkpointCache) raiseCheckpointIndex(index uint64) {
	for {
		old := c.checkpointIndex.Load()
		if old >= index || c.checkpointIndex.CompareAndSwap(old, index) {
			return
		}
	}
}

func (f *feeder) forgetCheckpoint() {
	f.cache.cacheMu.Lock()
	defer f.cache.cacheMu.Unlock()
	f.cache.cached = nil
}

// saveCheckpoint makes c the checkpoint. Only the flusher calls it.
func (f *feeder) saveCheckpoint(c *pendingCheckpoint) {
	if c.state == nil {
		return
	}
	failpoint.Hit(failpoint.CheckpointBefore)
	f.log.SetCheckpoint(c.index, c.state)
	failpoint.Hit(failpoint.CheckpointAfter)
	f.forgetCheckpoint()
	f.cache.raiseCheckpointIndex(c.index)
}

// loadCheckpointIfNew loads the checkpoint at startup, and after each snapshot from a leader. Only the feeder's goroutine
// calls it.
func (f *feeder) loadCheckpointIfNew() error {
	if f.machine != nil && !f.suspension.unloaded && f.log.SnapshotsInstalled().Get() == f.cache.loadedVersion {
		return nil
	}
	return f.loadCheckpoint()
}

// loadCheckpoint makes the newest checkpoint the feeder's state. If a partition is absent from the checkpoint, a skipped entry has
// deleted it, so its lane is closed. The lanes of all other partitions reconnect.
func (f *feeder) loadCheckpoint() error {
	n := f.log.SnapshotsInstalled().Get()
	state, err := f.log.Checkpoint()
	if err != nil {
		return fmt.Errorf("read the checkpoint of group %d: %w", f.id, err)
	}
	index := state.Index
	f.forgetCheckpoint()
	f.mu.Lock()
	f.cache.loadedVersion = n
	first := f.machine == nil || f.suspension.unloaded
	f.suspension.unloaded = false
	if !first && index <= f.cursor {
		f.unlock()
		return nil
	}
	if !first {
		f.a.log.Warn("continuing from a leader's snapshot: this node was too far behind the raft log",
			"group", f.id, "from", f.cursor, "to", index)
		f.a.countPath(PathSnapshot)
	}
	old := f.continueFrom(state)
	if !first {
		f.closeMissing(old, state)
	}
	for _, o := range state.Topics {
		f.a.topics.NoteOpened(o)
	}
	for tp, part := range state.Partitions {
		if l, ok := f.lanes[tp]; ok {
			l.raiseLogStart(part.LogStart)
			f.skipEntries(l.lane, index)
			l.installState(part)
			l.restartAtCheckpoint(errReconnect)
			continue
		}
		o := state.Topics[tp.Topic]
		if o == nil {
			f.unlock()
			return fmt.Errorf("the checkpoint of group %d has partition %s, but not its topic", f.id, tp)
		}
		l := newLane(f, tp, o, index, part)
		if !first {
			f.skipEntries(l, index)
		}
		f.addLane(l, true)
	}
	if state.Catalog != nil {
		f.a.topics.RemoveDeleted(f.suspension.reader, state.Catalog.WasDeleted)
		f.a.topics.CreateCatalogTopics(state.Catalog)
	}
	f.checkpoints.restart(index, f.a.cfg.CheckpointSpacing)
	f.unlock()
	f.dispatchedIndex.Set(index)
	f.a.flusher.nudge()
	return nil
}

// continueFrom replaces the state machine, and returns the earlier one. f.mu is held.
func (f *feeder) continueFrom(state *fsm.Group) (old *fsm.Group) {
	old = f.machine
	f.machine = state
	f.suspension.generation++
	f.setCursor(state.Index)
	f.sources.Index.Reset(state.Index)
	f.cache.raiseCheckpointIndex(state.Index)
	return old
}

// skipEntries tells a lane that the Raft entries up to index are skipped. Their waiters get ErrSkipped. f.mu is held.
func (f *feeder) skipEntries(l *lane, index uint64) {
	skipped := laneInput{l}.skip(index)
	f.afterUnlock.callbacks = append(f.afterUnlock.callbacks, func() { skipped.notify(ErrSkipped) })
}

// skipIfAhead calls skipEntries if a lane starts over at a checkpoint that the feeder has not reached. That checkpoint came from
// a leader's snapshot, and the feeder is about to load it.
func (f *feeder) skipIfAhead(l *lane, index uint64) {
	f.mu.Lock()
	if index > f.cursor {
		f.skipEntries(l, index)
	}
	f.unlock()
}

// newestDispatched returns the newest entry from which a lane may have received a batch, also through a peer's broker.
func (f *feeder) newestDispatched() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.cursor, f.cache.checkpointIndex.Load())
}

// closeMissing stops the lanes and deletes the topics of partitions that are absent from the newer state. f.mu is held.
func (f *feeder) closeMissing(old, now *fsm.Group) {
	deleted := make(map[uint64]string)
	for tp, part := range old.Partitions {
		if now.Partitions[tp] == nil {
			f.removeLane(tp)
			deleted[tp.Topic] = part.Name
		}
	}
	for id, name := range deleted {
		f.deleteTopic(&fsm.Close{Topic: id, Name: name}, now.Index)
	}
}

// deleteTopic deletes the broker's topic. Until that is done, the checkpoint stays before the entry that deleted it, so
// a restart repeats the deletion. f.mu is held.
func (f *feeder) deleteTopic(c *fsm.Close, index uint64) {
	begun := f.a.topics.Remove(f.suspension.reader, c, func() {
		f.mu.Lock()
		delete(f.checkpoints.deleting, c.Topic)
		f.mu.Unlock()
		f.a.flusher.nudge()
	})
	if begun {
		f.checkpoints.deleting[c.Topic] = index
	}
}
