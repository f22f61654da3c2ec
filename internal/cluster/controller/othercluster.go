package controller

import (
	"context"
	"fmt"
	"slices"

	"lockstep/internal/sys/finding"
)

// OtherCluster describes the split brain if node id is a member of another cluster, and returns "" otherwise. The text lists the
// topics of both clusters, because removing, replacing or adding such a node discards its records. It is safe for concurrent use,
// on any node.
func (c *Controller) OtherCluster(ctx context.Context, id int32) string {
	c.node.CompareCluster(ctx, id)
	return c.otherCluster(id)
}

// otherCluster also uses the peers' reports, because this node may have been down while node id was running.
func (c *Controller) otherCluster(id int32) string {
	if why := c.node.RejectedPeers()[id]; why.Kind == finding.TwoClusters {
		return why.Text
	}

	for _, a := range c.view.Announcements() {
		if why := a.Rejection(id); why.Kind == finding.TwoClusters {
			return why.Text
		}
	}
	return ""
}

// DiscardNode removes a node that is a member of another cluster. If the node never belonged to this cluster, the members only
// delete their records of it.
func (c *Controller) DiscardNode(ctx context.Context, id int32) (warnings []string, err error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}

	_, nodes := c.node.CatalogNodes()
	if nodes[id] != nil || slices.Contains(c.node.Catalog().Voters(), id) {
		return c.RemoveNode(ctx, id, false)
	}

	if err := c.node.Discard(ctx, id); err != nil {
		warnings = append(warnings, fmt.Sprintf("%v; repeat the command if lockstep status names two clusters again", err))
	}
	return warnings, nil
}
