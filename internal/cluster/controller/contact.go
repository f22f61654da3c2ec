package controller

import (
	"maps"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
)

// If only the link between two nodes is cut, each keeps leading its Raft groups with the third node's vote. But neither receives
// the other's entries, and a topic with partitions in the groups of both cannot be created. Leaders therefore transfer their
// groups to a node that reaches more peers, and never to a preferred leader that reaches fewer.

// contacts compares how many peers each node is in contact with. It belongs to balanceLoop.
type contacts struct {
	count       map[int32]int
	betterSince map[int32]time.Time // since when a node has reached more peers than this one
	worseAt     map[int32]time.Time // when a live node last reached fewer peers than this one
}

func (c *contacts) note(self int32, known map[int32]*announce.Announcement, now time.Time) {
	if c.count == nil {
		c.betterSince = make(map[int32]time.Time)
		c.worseAt = make(map[int32]time.Time)
	}
	c.count = announce.Contacts(known)
	maps.DeleteFunc(c.betterSince, func(id int32, _ time.Time) bool { return c.count[id] <= c.count[self] })
	for id := range known {
		if _, noted := c.betterSince[id]; !noted && c.count[id] > c.count[self] {
			c.betterSince[id] = now
		}
		if c.count[id] < c.count[self] {
			c.worseAt[id] = now
		}
	}
}

// isWorseConnected reports whether node id reaches fewer peers than this node, or did so within the last delay.
func (c *contacts) isWorseConnected(id, self int32, delay time.Duration) bool {
	at, was := c.worseAt[id]
	return c.count[id] < c.count[self] || was && time.Since(at) < delay
}

// betterConnected returns the best-connected follower that has reached more peers than this node for a while and can serve the
// group at once; 0 if there is none.
func (b *balancer) betterConnected(g *raftnode.Group) int32 {
	k := &b.contacts
	if len(k.betterSince) == 0 {
		return 0
	}
	s := b.succession(g, b.view.Known(), nil)
	for i := range s.candidates {
		it := &s.candidates[i]
		it.Contacts = k.count[it.ID]
		it.MoreContactsSince = k.betterSince[it.ID]
	}
	return s.best(fitness.BetterConnected)
}
