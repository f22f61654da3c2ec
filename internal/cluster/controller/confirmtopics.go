package controller

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A Raft group commits whatever the catalog's leader proposes, and cannot undo it. The leader's copy of the catalog may have
// diverged, so the leader opens, configures or closes a topic only when a majority of the catalog's voters has the same change.

// confirmTopicsLevel is the feature level from which every member serves transport.MethodConfirmTopics.
const confirmTopicsLevel = 12

// unconfirmedWarning is how long a change may wait for its confirmations before the leader logs a warning.
const unconfirmedWarning = 5 * time.Second

// topicChanges is the request of transport.MethodConfirmTopics. The response lists the ids of the confirmed topics.
type topicChanges struct {
	Index  uint64        `json:"index"` // the catalog index at which the leader read the changes
	Topics []topicChange `json:"topics"`
}

// topicChange is what the leader is about to tell the Raft groups of a topic.
type topicChange struct {
	ID       uint64            `json:"id"`
	Deleting bool              `json:"deleting,omitempty"`
	Name     string            `json:"name"`
	Groups   []uint32          `json:"groups"`
	Revision uint64            `json:"revision,omitempty"`
	Config   map[string]string `json:"config,omitempty"`
	// After is an index at which the leader's catalog did not have the change yet, or 0.
	After uint64 `json:"after,omitempty"`
}

func changeOf(pending *pendingChange) topicChange {
	t := pending.topic
	return topicChange{ID: t.ID, Deleting: t.State == fsm.TopicDeleting, Name: t.Name, Groups: t.Groups, Revision: t.Revision, Config: t.Config,
		After: pending.after}
}

// isIn reports whether a catalog has the change. A catalog that has a later change does not confirm this one: the leader asks
// again when it has applied the later one.
func (c topicChange) isIn(catalog *fsm.Catalog) bool {
	t := catalog.Topics[c.ID]
	switch {
	case t == nil:
		return c.Deleting && catalog.WasDeleted(c.ID)
	case c.Deleting || t.State == fsm.TopicDeleting:
		return c.Deleting && t.State == fsm.TopicDeleting
	}
	return t.Name == c.Name && slices.Equal(t.Groups, c.Groups) && t.Revision == c.Revision && maps.Equal(t.Config, c.Config)
}

// handleConfirmTopics serves transport.MethodConfirmTopics. A catalog that is known to have diverged confirms nothing. A catalog
// that was restored from a snapshot, and has not been confirmed since, is only a copy of a leader's state. It is no independent
// evidence for the changes in the snapshot, so it confirms only later changes.
func (c *Controller) handleConfirmTopics(ctx context.Context, q topicChanges) (confirmed []uint64, err error) {
	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()
	g := c.node.Catalog()
	if _, err := g.Log().Applied().Wait(ctx, q.Index); err != nil {
		return nil, err
	}
	if g.Divergence() != nil {
		return nil, nil
	}

	g.Read(func(s *fsm.Group) {
		for _, t := range q.Topics {
			if t.After >= g.CopiedAt() && t.isIn(s.Catalog) {
				confirmed = append(confirmed, t.ID)
			}
		}
	})
	return confirmed, nil
}

// unconfirmedTopics asks the voters to confirm the changes. For each topic that no majority confirms, it returns the number of
// missing confirmations. It returns as soon as every change has a majority, so an unreachable voter causes no delay.
func (c *Controller) unconfirmedTopics(ctx context.Context, index uint64, changes []*pendingChange) map[uint64]int {
	voters := c.node.Catalog().Voters()
	others := raftnode.Without(voters, c.cfg.Self)
	needed := len(voters)/2 + 1
	if slices.Contains(voters, c.cfg.Self) {
		needed--
	}
	if needed == 0 || c.node.FeatureLevel() < confirmTopicsLevel {
		return nil
	}

	q := topicChanges{Index: index}
	missing := make(map[uint64]int)
	anyNew := false
	for _, change := range changes {
		q.Topics = append(q.Topics, changeOf(change))
		missing[change.topic.ID] = needed
		if change.asked.IsZero() {
			change.asked, anyNew = time.Now(), true
		}
	}

	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()
	// Without a further entry, the followers would learn only after raft.commit_timeout that the change is committed. The entry is a
	// command and not a barrier, because only commands determine the indexes at which nodes compare their states.
	if anyNew {
		asking.Go(func() { _ = c.node.Catalog().Advance(ctx) })
	}
	responses := make(chan []uint64, len(others))
	for _, id := range others {
		asking.Go(func() { responses <- c.askToConfirm(ctx, id, q) })
	}

	for n := 0; n < len(others) && len(missing) > 0; n++ {
		for _, id := range <-responses {
			missing[id]--
		}
		maps.DeleteFunc(missing, func(_ uint64, voters int) bool { return voters <= 0 })
	}
	return missing
}

// warnOfUnconfirmed logs one warning for a change that has waited longer than unconfirmedWarning.
func (c *Controller) warnOfUnconfirmed(change *pendingChange) {
	if change.warned || time.Since(change.asked) < unconfirmedWarning {
		return
	}

	change.warned = true
	c.log.Warn("a topic change is waiting for a majority of the voters to confirm it", "topic", change.topic.Name, "state", change.topic.State,
		"next", "run lockstep status, start the nodes that are down, and resolve any divergence")
}

// askToConfirm returns the ids of the topics that a node confirms. A node that does not respond confirms none.
func (c *Controller) askToConfirm(ctx context.Context, node int32, q topicChanges) []uint64 {
	confirmed, err := peercall.Ask[[]uint64](ctx, c.node, node, transport.MethodConfirmTopics, q)
	if err != nil {
		return nil
	}
	return confirmed
}
