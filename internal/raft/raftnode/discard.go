package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Discard makes all members forget that a node belongs to another cluster. It calls each member directly, because the node is not in
// the catalog, so no Raft command can record the decision. The error names the members that were not notified. Any goroutine may
// call it.
func (n *Node) Discard(ctx context.Context, id int32) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	_, errs := peercall.AskAll(n.Peers(), func(member int32) (peercall.None, error) {
		if member == n.cfg.NodeID {
			return n.handleDiscard(ctx, id)
		}
		return discardCall.Ask(ctx, n.transport, member, id)
	})

	var all error
	for _, member := range slices.Sorted(maps.Keys(errs)) {
		all = errors.Join(all, fmt.Errorf("node %d was not notified: %w", member, errs[member]))
	}
	return all
}

var discardCall = peercall.NewMethod[int32, peercall.None](transport.MethodDiscard, "a request to discard a node")

func (n *Node) handleDiscard(_ context.Context, id int32) (peercall.None, error) {
	return peercall.None{}, n.forgetOtherCluster(id)
}

func (n *Node) forgetOtherCluster(peer int32) error {
	if _, noted := n.otherCluster.Get(peer); !noted {
		return nil
	}

	n.log.Info("a peer no longer counts as a member of another cluster", "node", peer)
	n.rejectedPeers.note(peer, nil)
	return n.otherCluster.Forget(peer)
}
