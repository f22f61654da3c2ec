package controller

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/quorum"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A Raft group commits whatever the catalog's leader proposes, and cannot undo it. The leader's copy of the catalog may have
// diverged, so the leader opens, configures or closes a topic only when a majority of the catalog's voters has the same change.
//
// A catalog that came from a leader's snapshot, and has not been confirmed since, is only a copy: it and its source are one opinion.
// Yet a live majority must be able to complete a change. A majority that needs a copy therefore suffices only if all other voters
// have the change too, except those that are absent. The leader is asked like any other voter, because its catalog may be the copy.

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
	// After is the highest index of a snapshot whose unconfirmed copy may confirm the change. It is 0 or math.MaxUint64.
	After uint64 `json:"after,omitempty"`
}

func changesOf(index uint64, topics []*fsm.CatalogTopic, after uint64) topicChanges {
	q := topicChanges{Index: index}
	for _, t := range topics {
		q.Topics = append(q.Topics, topicChange{ID: t.ID, Deleting: t.State == fsm.TopicDeleting, Name: t.Name, Groups: t.Groups,
			Revision: t.Revision, Config: t.Config, After: after})
	}
	return q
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

var confirmTopicsCall = peercall.NewMethod[topicChanges, []uint64](transport.MethodConfirmTopics, "a request to confirm changes of topics")

// handleConfirmTopics serves confirmTopicsCall. A catalog that is known to have diverged confirms nothing.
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

// confirmation is one voter's answer.
type confirmation struct {
	voter  int32
	topics []uint64 // the topics whose change the voter has
	copied bool     // the voter's catalog may be an unconfirmed copy
}

// unconfirmedTopics asks the voters to confirm the changes of topics. For each change that must wait, it returns the voters that
// have not confirmed it. It returns as soon as every change is confirmed, so an unreachable voter causes no delay.
func (c *Controller) unconfirmedTopics(ctx context.Context, index uint64, topics []*fsm.CatalogTopic) map[uint64][]int32 {
	voters := slices.Sorted(slices.Values(c.node.Catalog().Voters()))
	if slices.Equal(voters, []int32{c.cfg.Self}) {
		return nil
	}

	c.node.Catalog().SendCommit() // the voters wait for the index, whose entry may be a commit of offsets
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()
	responses := make(chan confirmation, len(voters))
	for _, id := range voters {
		asking.Go(func() { responses <- c.askToConfirm(ctx, id, index, topics) })
	}

	missing := make(map[uint64][]int32)
	independent := make(map[uint64]int)
	for _, t := range topics {
		missing[t.ID] = voters
	}
	absent := c.cfg.AbsentVoters()
	majority := quorum.Majority(len(voters))
	isPresent := func(id int32) bool { return !slices.Contains(absent, id) }
	for n := 0; n < len(voters) && len(missing) > 0; n++ {
		r := <-responses
		for _, id := range r.topics {
			others, waits := missing[id]
			if !waits || !slices.Contains(others, r.voter) {
				continue
			}
			if !r.copied {
				independent[id]++
			}

			others = raftnode.Without(others, r.voter)
			missing[id] = others
			if independent[id] >= majority || len(voters)-len(others) >= majority && !slices.ContainsFunc(others, isPresent) {
				delete(missing, id)
			}
		}
	}
	return missing
}

// askToConfirm asks one voter. The response does not say whether the voter's catalog is a copy, so a voter that confirms nothing
// is asked again, in a way that lets a copy confirm.
func (c *Controller) askToConfirm(ctx context.Context, voter int32, index uint64, topics []*fsm.CatalogTopic) confirmation {
	ask := func(after uint64) ([]uint64, error) {
		q := changesOf(index, topics, after)
		if voter == c.cfg.Self {
			return c.handleConfirmTopics(ctx, q)
		}
		return confirmTopicsCall.Ask(ctx, c.node, voter, q)
	}

	confirmed, err := ask(0)
	copied := err == nil && len(confirmed) == 0
	if copied {
		confirmed, err = ask(math.MaxUint64)
	}
	if err != nil {
		return confirmation{voter: voter}
	}
	return confirmation{voter, confirmed, copied}
}
