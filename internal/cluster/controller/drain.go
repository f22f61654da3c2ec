package controller

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// Drain marks a node as drained, or clears the mark. Each leader's balancer then moves leadership. It returns warnings for the
// operator. It is safe for concurrent use, on any node.
func (c *Controller) Drain(ctx context.Context, id int32, drained bool) (warnings []string, err error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}
	if err := c.proposeRequest(ctx, fsm.KindDrainNode, fsm.DrainNode{ID: id, Drained: drained}); err != nil || !drained {
		return nil, err
	}
	// The operator will stop the node next, so warn about other nodes that are unhealthy.
	for _, bad := range c.unfit(raftnode.Without(c.node.Catalog().Voters(), id), c.view.Announcements()) {
		warnings = append(warnings, fmt.Sprintf("%v: fix this problem before you stop node %d", bad, id))
	}
	return warnings, nil
}

func (l *links) isDrained(id int32) bool {
	_, nodes := l.node.CatalogNodes()
	return nodes[id] != nil && nodes[id].Drained
}
