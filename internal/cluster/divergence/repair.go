package divergence

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// A repair has two steps. First the node replaces its state with the state of one node in the majority. It resumes the Raft group
// only when a later comparison confirms the new state, so one peer alone can never cause a change on the broker. After a crash, the
// steps are repeated.

const (
	catchUpTimeout = 30 * time.Second
	catchUpPause   = 20 * time.Millisecond
)

// repairLoop takes one step after each comparison of a diverged state.
func (c *Checker) repairLoop(ctx context.Context, g *group) {
	for range watch.Each(ctx, g.due) {
		err := c.repair(ctx, g)
		g.mu.Lock()
		if err != nil && g.failure == nil && ctx.Err() == nil {
			c.log.Warn("cannot repair a diverged state yet", "group", g.ID, "error", err)
		}
		g.failure = err
		g.mu.Unlock()
	}
}

func (c *Checker) repair(ctx context.Context, g *group) error {
	d := g.Divergence()
	if d == nil {
		return nil
	}

	g.mu.Lock()
	v := g.verdict
	sourceDiffers := g.differing[d.Source] > 0
	sourceSuspended := slices.Contains(g.suspended, d.Source)
	g.mu.Unlock()

	switch {
	case d.OnlyChosen && sourceSuspended: // each of the two may be waiting for the other's state
		c.log.Warn("the chosen node has suspended the Raft group too: this node keeps its own state", "group", g.ID, "node", d.Source, "next", "lockstep status")
		return g.Resume(d)
	case v.confirms(d.Index) && !g.replaced && len(v.with) > 0: // a wrong entry may have changed what the digest leaves out
		return c.replace(ctx, g, v.with[rand.IntN(len(v.with))])
	case v.confirms(d.Index):
		return c.resume(ctx, g, d)
	case len(v.against) > 0:
		return c.replace(ctx, g, v.against[rand.IntN(len(v.against))])
	case sourceDiffers:
		return c.replace(ctx, g, d.Source)
	case g.Log().Applied().Get() <= d.Index: // an idle group has no later index at which to compare
		return g.Advance(ctx)
	}
	return nil
}

// replace replaces this node's state of a group with the state of the source node.
func (c *Checker) replace(ctx context.Context, g *group, source int32) error {
	index, state, err := fetchState(ctx, c.node, source, g.ID)
	if err != nil {
		return fmt.Errorf("get the state of node %d: %w", source, err)
	}

	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for range watch.Retries(ctx, catchUpPause, catchUpTimeout) {
		if err = g.ReplaceState(index, state); !errors.Is(err, raftnode.ErrBehind) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("take the state of node %d: %w", source, err)
	}

	g.mu.Lock()
	g.verdict = verdict{} // it was about the old state
	clear(g.differing)
	g.mu.Unlock()
	g.replaced = true
	c.log.Warn("replaced the diverged state of a Raft group", "group", g.ID, "from", source, "index", index)
	return nil
}

// resume ends the suspension of a group whose state a majority has confirmed.
func (c *Checker) resume(ctx context.Context, g *group, d *raftnode.Divergence) error {
	if err := g.SaveState(ctx); err != nil {
		return err
	}
	if c.replicas != nil {
		if err := c.prepareReplicas(ctx, g, d); err != nil {
			return err
		}
	}
	if err := g.Resume(d); err != nil {
		return err
	}

	g.replaced = false
	c.log.Warn("a majority has confirmed this node's state: it resumes the Raft group", "group", g.ID, "quarantined", len(d.Partitions))
	return nil
}

// prepareReplicas ensures that the broker serves no record that was written from the diverged state, and that no such record is
// lost.
func (c *Checker) prepareReplicas(ctx context.Context, g *group, d *raftnode.Divergence) error {
	if g.ID != fsm.CatalogGroup && c.node.Catalog().Divergence() != nil {
		return errors.New("the catalog must be repaired first")
	}
	if err := c.replicas.QuarantineDiverged(g.ID, d.Partitions); err != nil {
		return err
	}

	for id, name := range d.Topics {
		if c.inCatalog(id, name) {
			continue
		}
		if err := c.replicas.SaveTopic(ctx, id, name, !c.isOpen(id, name)); err != nil {
			return err
		}
	}

	live := c.liveTopics()
	if err := c.replicas.ReviveTopics(ctx, live); err != nil {
		return err
	}
	return c.replicas.RestoreConfigs(ctx, live, func(visit func(*fsm.Group)) { c.readTrusted(g, visit) })
}

// readTrusted visits the state of a Raft group that a majority has just confirmed, and of each group that has not diverged.
func (c *Checker) readTrusted(confirmed *group, visit func(*fsm.Group)) {
	for _, g := range c.groups {
		if g == confirmed || g.Divergence() == nil {
			g.Read(visit)
		}
	}
}

func (c *Checker) inCatalog(id uint64, name string) (found bool) {
	c.node.Catalog().Read(func(s *fsm.Group) { found = s.Catalog.HasTopic(id, name) })
	return found
}

// isOpen reports whether any Raft group has partitions of a topic. Its log then decides when the topic is deleted.
func (c *Checker) isOpen(id uint64, name string) (open bool) {
	for _, g := range c.groups {
		g.Read(func(s *fsm.Group) { open = open || s.HasTopic(id, name) })
	}
	return open
}

// liveTopics returns the names of the catalog's topics, by id, without those that are being deleted.
func (c *Checker) liveTopics() map[uint64]string {
	live := make(map[uint64]string)
	c.node.Catalog().Read(func(s *fsm.Group) {
		for id, t := range s.Catalog.Topics {
			if t.State != fsm.TopicDeleting {
				live[id] = t.Name
			}
		}
	})
	return live
}

// TakeStateOf makes this node replace its state of a Raft group with the state of another voter. An operator requests it when no
// majority agrees on a state. It returns before the state is replaced.
func (c *Checker) TakeStateOf(id uint32, source int32) error {
	if int64(id) >= int64(len(c.groups)) {
		return fmt.Errorf("there is no Raft group %d: lockstep status names the group that has diverged", id)
	}

	g := c.groups[id]
	g.mu.Lock()
	defer g.mu.Unlock()
	index, differs := g.differing[source]
	switch {
	case !differs:
		return fmt.Errorf("node %d is not a voter whose state of Raft group %d is known to differ from this node's, or it has suspended the group: "+
			"lockstep status names the nodes to choose from", source, id)
	case g.verdict.confirms(index - 1):
		return fmt.Errorf("a majority has this node's state of Raft group %d: node %d replaces its own state as soon as it hears from that majority", id, source)
	}
	return g.Suspend(fmt.Sprintf("an operator has chosen the state of node %d", source), source)
}
