package node

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// passLost gives the applier the catalog's lost ranges (offsets given up with accept-loss), until ctx ends.
func (n *Node) passLost(ctx context.Context) {
	for range watch.Changes(ctx, n.raft.Catalog().CatalogChanged().Changed) {
		n.applier.ReadLost(n.raft.LostRanges)
	}
}

// awaitLost returns when the applier has every lost range that was committed before the call.
func (n *Node) awaitLost(ctx context.Context) error {
	err := n.parts.Requests.CatalogCurrent(ctx)
	n.applier.ReadLost(n.raft.LostRanges)
	return err
}

// loseOffsets commits a lost range, and returns when the applier has it.
func (n *Node) loseOffsets(ctx context.Context, l fsm.Loss) error {
	err := n.parts.Controller.LoseOffsets(ctx, l)
	n.applier.ReadLost(n.raft.LostRanges)
	return err
}
