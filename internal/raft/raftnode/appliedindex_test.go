package raftnode

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
)

// A node restarts from a snapshot that ends at a barrier, and then leads a group to which nobody writes.
func TestFollowersReachTheAppliedIndexOfARestoredLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallLogs(StoreWAL))
		c.start(1, 2, 3)
		c.waitReady()
		c.raiseLevel()
		c.openLoad()

		id := c.leader(1).cfg.NodeID
		r := c.nodes[id].Group(1).Raft()
		if err := errors.Join(r.Barrier(0).Error(), r.Snapshot().Error()); err != nil {
			t.Fatal(err)
		}
		c.stop(id)
		c.start(id)

		restored := c.nodes[id].Group(1)
		c.eventually("the node leads again", func() (bool, string) {
			if leader := c.leader(1); leader != c.nodes[id] {
				return false, fmt.Sprint(leader.Group(1).Transfer(c.ctx(), id, "test"))
			}
			return true, ""
		})

		for _, n := range c.nodes {
			c.eventually("a follower has the leader's applied index", func() (bool, string) {
				got, want := n.Group(1).Log().Applied().Get(), restored.Log().Applied().Get()
				return got == want, fmt.Sprint(got, " of ", want)
			})
		}
	})
}
