package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// A group with two voters stops when either is down. Raft changes one voter at a time, so a group that grows from one voter to
// three cannot skip that state. The leader limits the two-voter state to one commit, by promoting no learner until two learners
// are ready.

// followEvery is the interval for polling a learner's announced commit index.
const followEvery = 10 * time.Millisecond

// promotesPair reports whether a group has a single voter, and at least two other nodes should become voters.
func promotesPair(voters, expected []int32) bool {
	return len(voters) == 1 && len(raftnode.Without(expected, voters[0])) >= 2
}

// promotePair returns the change that promotes two of the learners, one right after the other. If the leader fails in between,
// the group has two voters, and the next leader promotes the other learner like any other.
func (m *memberReconciler) promotePair(ctx context.Context, g *raftnode.Group, learners []*fsm.CatalogNode) *memberChange {
	var first, second *fsm.CatalogNode
	change := &memberChange{name: "let two nodes vote"}
	change.check = func() (err error) {
		first, second, err = m.readyPair(g, learners)
		return err
	}
	change.apply = func() error {
		// Once the first learner is a voter, the group cannot commit without it. It is therefore checked last, right before its
		// promotion.
		for _, n := range []*fsm.CatalogNode{second, first} {
			if err := m.confirmFollows(ctx, g, n); err != nil {
				return err
			}
		}

		if err := g.Promote(first.RaftServer(), first.Raft); err != nil {
			return err
		}
		return g.Promote(second.RaftServer(), second.Raft)
	}
	return change
}

// readyPair returns two learners that may be promoted, or the reason why there is no such pair. A witness comes second, because
// it adds no replica.
func (m *memberReconciler) readyPair(g *raftnode.Group, learners []*fsm.CatalogNode) (first, second *fsm.CatalogNode, why error) {
	var ready []*fsm.CatalogNode
	for _, n := range learners {
		if err := cmp.Or(m.checkPromotion(g, n), m.checkOtherGroups(g, n)); err != nil {
			why = cmp.Or(why, err)
		} else {
			ready = append(ready, n)
		}
	}

	if len(ready) < 2 {
		return nil, nil, cmp.Or(why, fmt.Errorf("let node %d vote: it will be promoted together with a third node, which has not joined yet", learners[0].ID))
	}
	if ready[0].Witness {
		slices.Reverse(ready)
	}
	return ready[0], ready[1], nil
}

// checkOtherGroups fails while a learner is not ready in another group in which this node is the only voter. If the groups were
// promoted one by one, the first group would depend on the new machines for the rest of the copy.
func (m *memberReconciler) checkOtherGroups(g *raftnode.Group, n *fsm.CatalogNode) error {
	for _, other := range m.node.Groups() {
		if other == g || !slices.Equal(other.Voters(), []int32{m.cfg.Self}) || !slices.Contains(m.readMembership(other.ID).expected, n.ID) {
			continue
		}
		if err := m.checkPromotion(other, n); err != nil {
			return fmt.Errorf("Raft group %d is not ready: %w", other.ID, err)
		}
	}
	return nil
}

// confirmFollows commits a new entry, and waits until a learner announces that it has received the entry. An earlier announcement
// is not enough: it stays valid for a while after its node has failed, and says nothing of the Raft connection.
func (m *memberReconciler) confirmFollows(ctx context.Context, g *raftnode.Group, n *fsm.CatalogNode) error {
	ctx, cancel := m.withTimeout(ctx, memberTimeout)
	defer cancel()
	if err := g.Confirm(ctx); err != nil {
		return fmt.Errorf("commit an entry for node %d to confirm: %w", n.ID, err)
	}

	committed := g.Raft().CommitIndex()
	for range watch.Polls(ctx, followEvery) {
		a := m.view.Announcements()[n.ID]
		if err := checkHealthyVoter(n, a); err != nil {
			return err
		}
		if a.Groups[g.ID].CommitIndex >= committed {
			return nil
		}
	}
	return fmt.Errorf("node %d does not confirm a new entry in time: check its disk and its connection to node %d", n.ID, m.cfg.Self)
}
