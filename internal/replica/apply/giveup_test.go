package apply

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/internal/broker"
)

// The other nodes always lag a little. While this node's broker is down, the checkpoint still
// follows them, and the log keeps only what they lack and the distance between pending
// checkpoints.
func TestEntriesAreGivenUpAsFarAsPeersHaveThem(t *testing.T) {
	t.Parallel()
	const behind, sends = 40, 400
	var head atomic.Uint64
	w := newTrustingWorld(t, 1, func(c *Config) {
		c.OthersDurable = func(_ uint32, index uint64) bool { return index+behind <= head.Load() }
	})
	w.open(1, 1, "a", 0)
	w.send(tpA, 1)
	w.settled()
	w.based(1)
	w.broker.stop()
	w.logs[1].mu.Lock()
	w.logs[1].limit = 1
	w.logs[1].mu.Unlock()
	for range sends {
		w.send(tpA, 1)
		head.Store(w.heads[1].Index)
		w.dealt(1)
		w.applier.flusher.nudge()
	}
	w.await("the base follows", func() bool { return w.applier.Status(1).CheckpointIndex+4*behind >= w.heads[1].Index })
}

// The node gives up entries that its broker lacks only if the log is over its limit, the broker
// makes no progress, and the others have the entries.
func TestEntriesAreGivenUpOnlyWithPermission(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	allowed := false
	w := newTrustingWorld(t, 1, func(c *Config) {
		c.OthersDurable = func(group uint32, index uint64) bool {
			mu.Lock()
			defer mu.Unlock()
			return allowed && group == 1 && index > 0
		}
	})
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.based(1)
	w.stop()
	w.cfg.TrustAfter = time.Hour
	w.start()
	w.settled()
	before := w.logs[1].trusts()
	same := func(when string) {
		t.Helper()
		w.dealt(1)
		for range 20 {
			w.applier.flusher.nudge()
			<-time.After(2 * time.Millisecond)
		}
		if got := w.logs[1].trusts(); len(got) != len(before) {
			t.Fatalf("the base moved to %v %s", got[len(before):], when)
		}
	}
	w.local.setOutcome(func(broker.Append) outcome { return held })
	allowed = true
	w.logs[1].mu.Lock()
	w.logs[1].limit = 1
	w.logs[1].mu.Unlock()
	w.send(tpA, 3)
	same("though the broker is only slow")
	mu.Lock()
	allowed = false
	mu.Unlock()
	w.local.setOutcome(nil)
	w.broker.stop()
	w.step()
	w.send(tpA, 3)
	same("though the others are not trusted")
	mu.Lock()
	allowed = true
	mu.Unlock()
	w.await("the base moves", func() bool { return w.applier.Status(1).CheckpointIndex == w.heads[1].Index })
	w.paths(map[Path]uint64{PathLogLimit: 1})
	if w.applier.Status(1).DurableIndex != 0 {
		t.Error("what was given up is called trusted")
	}
	w.stop()
	w.start()
	w.broker.start()
	w.settled()
	w.paths(map[Path]uint64{PathCopy: 1})
}

// No producer waits for a follower's broker. If that is too slow, the node gives up entries at the
// limit, and the broker gets everything all the same.
func TestSlowFollowerGivesUpEntries(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 1, func(c *Config) {
		c.OthersDurable = func(uint32, uint64) bool { return true }
		c.LagsAsFollower = func(uint32) bool { return true }
		c.LaneBytes = 1 // so that the lane depends on the log
	})
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.based(1)
	w.local.setOutcome(func(broker.Append) outcome { return held })
	w.logs[1].mu.Lock()
	w.logs[1].limit = 1
	w.logs[1].mu.Unlock()
	for range 20 {
		w.send(tpA, 1)
	}
	w.await("the checkpoint moves", func() bool { return w.applier.Status(1).CheckpointIndex == w.heads[1].Index })
	if w.applier.Status(1).DurableIndex != 0 {
		t.Error("what was given up is called durable")
	}
	w.local.setOutcome(nil)
	w.step()
	w.settled()
}

// With a witness the entries are the second disk of what this broker lacks. They are given up only
// once the node is excused.
func TestAwaitedBrokerKeepsItsEntries(t *testing.T) {
	t.Parallel()
	var excused atomic.Bool
	var rounds atomic.Int64
	w := newTrustingWorld(t, 1, func(c *Config) {
		c.OthersDurable = func(uint32, uint64) bool { return true }
		c.Awaited = func(uint32) bool { rounds.Add(1); return !excused.Load() }
	})
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.based(1)
	before := w.applier.Status(1).CheckpointIndex
	w.broker.stop()
	w.logs[1].mu.Lock()
	w.logs[1].limit = 1
	w.logs[1].mu.Unlock()
	w.send(tpA, 3)
	w.dealt(1)
	w.await("the flusher has a pending checkpoint, and has looked at it", func() bool {
		w.applier.flusher.nudge()
		if w.applier.feeders[1].checkpoints.hasNewEntries() {
			rounds.Store(0)
		}
		return rounds.Load() > 2
	})
	if got := w.applier.Status(1).CheckpointIndex; got != before {
		t.Fatalf("the checkpoint moved from %d to %d", before, got)
	}
	excused.Store(true)
	w.await("the checkpoint moves", func() bool { return w.applier.Status(1).CheckpointIndex == w.heads[1].Index })
}
