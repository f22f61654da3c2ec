package controller

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// The catalog's leader creates (opens), configures and deletes (closes) topics in the Raft groups of their partitions. It
// compares states and does not rely on events, so after a failure the next leader finds the same difference.

func (c *Controller) reconcileLoop(ctx context.Context) {
	t := time.NewTicker(retryEvery)
	defer t.Stop()
	defer c.topics.wg.Wait()
	reaping := newReaper(c.cfg.ReapAfter)
	var raise levelRaise
	var excused excuses
	for {
		g := c.node.Catalog()
		_, changed := g.CatalogChanged().Changed()
		_, leadershipChanged := g.Leading.Changed()
		leads := g.Leading.Get() != nil
		if leads || c.node.FeatureLevel() < fsm.MinServingLevel {
			c.raiseFeatureLevel(ctx, &raise, leads)
		}
		if leads && c.node.FeatureLevel() >= fsm.MinServingLevel { // other proposals would wait for the level, and delay its rise
			c.reconcileTopics(ctx)
			c.advanceMembers(ctx)
			c.reap(ctx, reaping)
			c.reviewAuthorizer(ctx)
			c.reviewExcuses(ctx, &excused)
		} else {
			c.topics.claim(nil)
			reaping.reset()
			excused = excuses{}
		}
		select {
		case <-changed:
		case <-leadershipChanged:
		case <-c.topics.ended:
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// pendingTopics returns the topics with an unfinished creation, deletion or config change, and the catalog's index.
func (c *Controller) pendingTopics() (index uint64, topics []*fsm.CatalogTopic) {
	c.node.Catalog().Read(func(g *fsm.Group) {
		// Groups use this index to reject stale commands. Unlike the catalog's version, the index grows with every entry.
		index = g.Index
		for t := range g.Catalog.PendingTopics() {
			if t.State != fsm.TopicLive || t.Configured < t.Revision {
				topics = append(topics, t)
			}
		}
	})
	slices.SortFunc(topics, func(a, b *fsm.CatalogTopic) int { return cmp.Compare(a.ID, b.ID) })
	return index, topics
}

// reconcileTopics runs one round for the pending topics. A group rejects the commands of a round once a later round has overtaken
// them, so the next round waits for this one. It waits only briefly, because a group without a leader must not delay the others.
func (c *Controller) reconcileTopics(ctx context.Context) {
	index, pending := c.pendingTopics()
	claimed := c.topics.claim(pending)
	if len(claimed) == 0 {
		return
	}

	done := make(chan struct{})
	c.topics.wg.Go(func() {
		defer close(done)
		if c.reconcileConfirmed(ctx, index, claimed) {
			watch.Signal(c.topics.ended) // there may be more to do; topics that failed wait for the ticker
		}
	})
	select {
	case <-done:
	case <-time.After(retryEvery):
	}
}

// reconcileConfirmed works on those claimed topics whose change the voters confirm, and releases all. It reports whether another
// round is worthwhile at once.
func (c *Controller) reconcileConfirmed(ctx context.Context, index uint64, claimed []*fsm.CatalogTopic) bool {
	unconfirmed := c.unconfirmedTopics(ctx, index, claimed)
	var round sync.WaitGroup
	var again atomic.Bool
	for _, t := range claimed {
		c.topics.noteWait(t, unconfirmed[t.ID], c.log)
		if _, waits := unconfirmed[t.ID]; waits {
			c.topics.release(t.ID)
			continue
		}
		round.Go(func() {
			defer c.topics.release(t.ID)
			err := c.reconcileTopic(ctx, index, t)
			if err == nil || isStale(err) {
				again.Store(true)
			}
			if err != nil && ctx.Err() == nil {
				c.log.Debug("a topic does not match the catalog yet", "topic", t.Name, "state", t.State, "error", err)
			}
		})
	}
	round.Wait()
	return again.Load()
}

// isStale reports whether a group has rejected a command because it has seen a later catalog.
func isStale(err error) bool {
	refusal, ok := errors.AsType[*proxy.KafkaError](err)
	return ok && refusal.Code == fsm.CodeStaleCatalog
}

func (c *Controller) reconcileTopic(ctx context.Context, index uint64, t *fsm.CatalogTopic) error {
	if err := c.closeReplaced(ctx, index, t); err != nil {
		return err
	}
	if t.State == fsm.TopicDeleting {
		return c.closeTopic(ctx, index, t)
	}
	if t.State == fsm.TopicOpening {
		if err := c.openTopic(ctx, index, t); err != nil {
			return err
		}
	}
	if t.Configured < t.Revision {
		return c.configureTopic(ctx, index, t)
	}
	return nil
}

// openTopic opens a topic's partitions in their groups and notes that in the catalog.
func (c *Controller) openTopic(ctx context.Context, index uint64, t *fsm.CatalogTopic) error {
	byGroup := make(map[uint32][]int32)
	for n := int(t.Opened); n < len(t.Groups); n++ {
		byGroup[t.Groups[n]] = append(byGroup[t.Groups[n]], int32(n))
	}
	_, err := c.inGroups(ctx, t.Groups[t.Opened:], t.OpenKind(), func(group uint32) any { return t.Open(index, byGroup[group]) })
	if err != nil {
		return err
	}
	if err := c.skipUsedOffsets(ctx, t); err != nil {
		return err
	}
	return c.submit(ctx, fsm.KindTopicOpened, fsm.TopicOpened{Topic: t.ID, Partitions: int32(len(t.Groups))})
}

// configureTopic proposes a topic's config to all of its groups, then records that in the catalog.
func (c *Controller) configureTopic(ctx context.Context, index uint64, t *fsm.CatalogTopic) error {
	_, err := c.inGroups(ctx, t.Groups, fsm.KindConfig, func(uint32) any {
		return fsm.Config{CatalogIndex: index, Topic: t.ID, Name: t.Name, Revision: t.Revision, Config: t.Config, Pause: t.Pause}
	})
	if err != nil {
		return err
	}
	return c.submit(ctx, fsm.KindTopicConfigured, fsm.TopicConfigured{Topic: t.ID, Revision: t.Revision})
}

// inGroups proposes a command once to each distinct group, in parallel. It returns their results, or the first error.
func (c *Controller) inGroups(ctx context.Context, groups []uint32, kind fsm.Kind, body func(group uint32) any) ([]fsm.Result, error) {
	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()
	groups = slices.Compact(slices.Sorted(slices.Values(groups)))
	results := make([]fsm.Result, len(groups))
	var all errgroup.Group
	for i, g := range groups {
		all.Go(func() (err error) {
			results[i], err = c.requests.Submit(ctx, g, kind, body(g))
			return err
		})
	}
	return results, all.Wait()
}

// advanceMembers moves joining and leaving nodes to their next state when all groups are
// reconciled. Only the catalog's leader calls it.
func (c *Controller) advanceMembers(ctx context.Context) {
	_, nodes := c.node.CatalogNodes()

	// During a removal the groups leave joining nodes out, so only a report from after the last change of any node counts.
	changing := fsm.NodeJoining
	lastChange := uint64(0)
	if anyLeaving(nodes) {
		changing = fsm.NodeLeaving
	}
	for _, n := range nodes {
		lastChange = max(lastChange, n.StateIndex)
	}

	for _, n := range nodes {
		if n.State != changing || !c.reconciledSince(lastChange) {
			continue
		}
		var err error
		if n.State == fsm.NodeJoining {
			err = c.submit(ctx, fsm.KindNodeJoined, fsm.NodeJoined{ID: n.ID, StateIndex: n.StateIndex})
		} else {
			err = c.submit(ctx, fsm.KindNodeLeft, fsm.NodeLeft{ID: n.ID, StateIndex: n.StateIndex})
		}
		if err != nil {
			c.log.Debug("cannot change a node's state yet", "node", n.ID, "state", n.State, "error", err)
			return
		}
		c.log.Info("a node has joined or left the cluster", "node", n.ID, "was", n.State)
	}
}

// reconciledSince reports whether every group's configuration matches the catalog at index or later.
func (c *Controller) reconciledSince(index uint64) bool {
	announced := c.view.Announcements()
	for _, g := range c.node.Groups() {
		ok := false
		for id, a := range announced {
			rep := &a.Groups[g.ID]
			ok = ok || rep.Leading && rep.ReconciledIndex >= index && g.Leader.Get() == id
		}
		if !ok {
			return false
		}
	}
	return true
}
