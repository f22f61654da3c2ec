package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// A witness may win an election, because it may have the only log with an acknowledged entry. No client is served while it
// leads, so it transfers leadership at once and retries until that succeeds: Raft aborts a transfer after one election timeout,
// even if the target is still catching up.

const witnessRetryInterval = 20 * time.Millisecond

func (l *links) isWitness() bool { return l.node.IsWitness(l.cfg.Self) }

// witnessTransferLoop replaces balanceLoop on a witness. It transfers the group's leadership whenever this node wins it.
func (b *balancer) witnessTransferLoop(ctx context.Context, g *raftnode.Group) {
	var warned *raftnode.Leadership
	for ctx.Err() == nil {
		l, changed := g.Leading.Changed()
		if l == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if to := successor(g.ID, b.node.WithBroker(g.Voters()), b.node.Remaining(g.Voters()), b.isDrained, b.view.Announcements()); to != 0 {
			err := b.runTransfer(ctx, g, planned(to, "node "+itoa(b.cfg.Self)+" was a witness"))
			if err != nil && warned != l && ctx.Err() == nil {
				warned = l
				b.log.Warn("the witness has not transferred its leadership yet, and keeps trying", "group", g.ID, "to", to, "error", err)
			}
		}
		watch.Pause(ctx, witnessRetryInterval)
	}
}

// successor picks the node of ids that a witness transfers a group to, 0 if none can lead it.
func successor(group uint32, ids, remaining []int32, drained func(int32) bool, announced map[int32]*announce.Announcement) int32 {
	var s succession
	paces := announce.Paces(remaining, announced)
	for _, id := range ids {
		c := candidate(id, group, announced)
		c.Leaving = !slices.Contains(remaining, id)
		c.Drained = drained(id)
		c.Commit = paces.AtWorst(id, 0)
		s.candidates = append(s.candidates, c)
	}
	return s.best(fitness.WitnessStepDown)
}

// RefusePlacement rejects assigning Raft groups to nodes if the cluster has a witness, that is, if witness is not 0.
func RefusePlacement(witness int32) error {
	if witness == 0 {
		return nil
	}
	return fmt.Errorf("node %d is a witness, and in a cluster with a witness every node holds every Raft group: first make it a full node, or remove it", witness)
}
