package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/repair"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Several running nodes may each hold a part of a partition: a prefix on the broker, and a suffix in the Raft log. Only the
// offsets between the longest prefix and the longest suffix are lost. The operator accepts the loss on the node with the longest
// prefix. The node with the longest suffix copies that prefix and fills the gap. It then holds the complete replica, from which
// the other nodes copy.

// lastReplicasRequest is the request of transport.MethodLastReplicas.
type lastReplicasRequest struct {
	Only *fsm.TP `json:"only,omitempty"` // nil: all partitions
}

var lastReplicasCall = peercall.NewMethod[lastReplicasRequest, []announce.LastReplica](transport.MethodLastReplicas, "a request about incomplete replicas")

// handleLastReplicas serves lastReplicasCall.
func (c *Controller) handleLastReplicas(_ context.Context, q lastReplicasRequest) ([]announce.LastReplica, error) {
	return slices.DeleteFunc(c.view.LastReplicas(), func(r announce.LastReplica) bool { return q.Only != nil && r.TP != *q.Only }), nil
}

// Losses lists the partitions of this node that have no complete replica, with the offsets that no running node has. Safe for
// concurrent use.
func (c *Controller) Losses(ctx context.Context) []announce.LastReplica {
	return c.withOtherNodes(ctx, c.view.LastReplicas())
}

// withOtherNodes narrows this node's losses to the offsets that no other running node has. It modifies local.
func (c *Controller) withOtherNodes(ctx context.Context, local []announce.LastReplica) []announce.LastReplica {
	if len(local) == 0 {
		return nil
	}

	var q lastReplicasRequest
	if len(local) == 1 {
		q.Only = &local[0].TP
	}

	known := c.view.Known()
	for _, id := range raftnode.Without(slices.Sorted(maps.Keys(known)), c.cfg.Self) {
		if known[id].IsWitness() {
			continue
		}

		parts := c.fetchSalvages(ctx, known[id], q)
		for i := range local {
			r := &local[i]
			if left, found := parts[r.TP]; found {
				subtract(r, id, left)
			} else if c.hostsPartition(known[id], r.TP) {
				r.Obstacle = fmt.Sprintf("node %d is up, but has not reported how much of %s/%d it has: if it is still reading its replica, ask again; "+
					"otherwise start its broker and check the network, or give it an empty broker if its broker's data is lost", id, r.Topic, r.TP.Partition)
			}
		}
	}

	for i := range local {
		accepted, found := c.node.AcceptedLoss(local[i].TP)
		local[i].Accepted = found && accepted.Covers(local[i].Loss)
	}
	return local
}

// subtract removes from a loss the offsets that another node still has.
func subtract(r *announce.LastReplica, node int32, left repair.Salvage) {
	if left.Kept > r.From {
		r.Obstacle = fmt.Sprintf("the broker of node %d has more of %s/%d, up to offset %d: run lockstep accept-loss at that node",
			node, r.Topic, r.TP.Partition, left.Kept-1)
		return
	}

	if to := max(left.Resumes, r.From); left.Resumes >= 0 && to < r.To {
		r.To = to
		r.NeedsBroker = true
	}
}

// hostsPartition reports whether a running node holds a partition.
func (c *Controller) hostsPartition(a *announce.Announcement, tp fsm.TP) bool {
	g := c.view.GroupOf(tp.Topic, tp.Partition)
	return g != nil && slices.Contains(g.Voters(), a.Node) && a.Groups[g.ID].Role != announce.RoleAway
}

// fetchSalvages asks a node which offsets it still has of each partition that has no complete replica.
func (c *Controller) fetchSalvages(ctx context.Context, a *announce.Announcement, q lastReplicasRequest) map[fsm.TP]repair.Salvage {
	ctx, cancel := transport.WithIdleTimeout(ctx, submitTimeout)
	defer cancel()

	all, err := lastReplicasCall.Ask(ctx, c.node, a.Node, q)
	if err != nil {
		return nil // the node then stands in the way of every loss
	}

	parts := make(map[fsm.TP]repair.Salvage)
	for _, r := range all {
		left := repair.Salvage{Kept: r.From, Resumes: r.To}
		if r.NeedsBroker {
			left.Resumes = -1
		}
		parts[r.TP] = left
	}
	return parts
}
