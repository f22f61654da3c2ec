package raftnode

import (
	"slices"
	"sync"
	"time"
)

// LeaderChange is one change of a group's leader, as this node saw it.
type LeaderChange struct {
	At    time.Time `json:"at"`    // when the node learned of the new leader
	Group uint32    `json:"group"` // the Raft group
	From  int32     `json:"from"`  // the old leader, or 0 if the node knew none
	To    int32     `json:"to"`    // the new leader
	Term  uint64    `json:"term"`  // the new term
	Why   string    `json:"why"`   // the reason, as a message
	// Gap is the time without a leader in nanoseconds, as far as the node knows.
	Gap time.Duration `json:"gap_ns"`
	// Unplanned is true if the old leader failed, or stepped down because of a fault.
	Unplanned bool `json:"unplanned,omitempty"`
}

// maxLeaderChanges is how many changes a node remembers. Its log has all.
const maxLeaderChanges = 32

// leaderChanges holds the last changes of leaders in all groups, and the deaths of peers'
// processes. The zero value is empty. Any goroutine may call its methods.
type leaderChanges struct {
	mu   sync.Mutex
	last []LeaderChange      // oldest first, at most maxLeaderChanges
	died map[int32]time.Time // when a peer's process was last found dead
}

func (c *leaderChanges) add(l LeaderChange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.last) == maxLeaderChanges {
		c.last = slices.Delete(c.last, 0, 1)
	}
	c.last = append(c.last, l)
}

func (c *leaderChanges) noteDeath(peer int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.died == nil {
		c.died = make(map[int32]time.Time)
	}
	c.died[peer] = time.Now()
}

// LeaderChanges returns the last changes of leaders after this node started, of all groups, the
// newest first. Any goroutine.
func (n *Node) LeaderChanges() []LeaderChange {
	n.changes.mu.Lock()
	defer n.changes.mu.Unlock()
	out := slices.Clone(n.changes.last)
	slices.Reverse(out)
	return out
}

// DiedAt returns when a peer's process was last found dead, zero if never: its connections
// ended and its port refused new ones. It may run again. Any goroutine.
func (n *Node) DiedAt(peer int32) time.Time {
	n.changes.mu.Lock()
	defer n.changes.mu.Unlock()
	return n.changes.died[peer]
}
