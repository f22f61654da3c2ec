package controller

import (
	"context"

	"lockstep/internal/raft/raftnode/othercluster"
)

// OtherCluster returns what is known of a node that is a member of another cluster, with the topics of both, or "". Removing,
// replacing or adding such a node gives up its records. Any goroutine, on any node.
func (c *Controller) OtherCluster(ctx context.Context, id int32) string {
	c.node.CompareCluster(ctx, id)
	return c.otherCluster(id)
}

// otherCluster also takes the word of the peers, because this node may have been down while that one ran.
func (c *Controller) otherCluster(id int32) string {
	if why := c.node.RejectedPeers()[id]; othercluster.Mentioned(why) {
		return why
	}

	for _, a := range c.view.Announcements() {
		if why := a.RejectedPeers[id]; othercluster.Mentioned(why) {
			return why
		}
	}
	return ""
}
