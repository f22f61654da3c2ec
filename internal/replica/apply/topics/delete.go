package topics

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/failpoint"
)

// LogReader is the reader of a Raft log that asks for a deletion. Its state machine may turn out to have diverged while the
// deletion waits for the broker.
type LogReader struct {
	// Context cancels the reader's pending deletions. It must end with the context of Open, or earlier.
	Context context.Context
	// Suspended reports whether its Raft group is suspended. No deletion begins meanwhile.
	Suspended func() bool
}

var errSuspended = errors.New("the Raft group that deleted the topic is suspended on this node")

// Remove deletes a topic from the broker in the background, after the Raft log deleted it. It reports whether there is work to
// do, and if so calls done from another goroutine. If the node stops or the reader cancels first, replaying the log repeats the
// deletion.
func (k *Keeper) Remove(r LogReader, c *fsm.Close, done func()) bool {
	k.mu.Lock()
	delete(k.want, c.Topic)
	k.closed[c.Topic] = true
	b, _ := k.bound.Get(c.Topic)
	if b.Gone { // a replay of the Raft log has created it again
		k.forget(c.Topic)
	}
	k.mu.Unlock()
	if b.Gone {
		return false
	}
	k.wg.Go(func() {
		try := func() error { return k.delete(r, c.Name, c.Topic) }
		if k.retry(r.Context, try, "cannot delete a topic on the broker yet", "topic", c.Name) {
			done()
			k.prune()
		}
	})
	return true
}

// forget drops the in-memory state of a deleted topic. The binding (its stored broker topic id) and the name stay: a replay of
// the Raft log must not create the topic, and the initial topic listing must not call it foreign. k.mu is held.
func (k *Keeper) forget(id uint64) {
	delete(k.closed, id)
	delete(k.configs.seen, id)
	delete(k.catalog.partitions, id)
	delete(k.catalog.deleting, id)
	if !k.gaps.stored.Has(fsm.TP{Topic: id}) {
		delete(k.compacted, id)
	}
}

// RemoveDeleted deletes the broker's topics that the catalog has deleted. A leader's snapshot may have made this node skip the
// entries that deleted them. It visits every topic. The reader of the catalog's Raft log calls it.
func (k *Keeper) RemoveDeleted(r LogReader, wasDeleted func(topic uint64) bool) {
	k.mu.Lock()
	gone := k.beginDeletions(r, maps.Keys(k.live), wasDeleted)
	k.mu.Unlock()
	k.removeAll(r, gone)
}

// RemoveNewlyDeleted has the effect of RemoveDeleted, but visits only the topics that have changed since its last call.
func (k *Keeper) RemoveNewlyDeleted(r LogReader, c *fsm.Catalog) {
	k.mu.Lock()
	ids, complete := c.ChangedTopics(&k.catalog.removed)
	if !complete {
		ids = slices.Collect(maps.Keys(k.live))
	}
	unlisted := make(map[uint64]bool)
	for _, id := range slices.AppendSeq(ids, maps.Keys(k.catalog.unlisted)) {
		if _, isLive := k.live[id]; isLive && c.Topics[id] == nil {
			unlisted[id] = true
		}
	}
	k.catalog.unlisted = unlisted
	gone := k.beginDeletions(r, maps.Keys(unlisted), c.WasDeleted)
	k.mu.Unlock()
	k.removeAll(r, gone)
}

// beginDeletions returns those of some live topics that were deleted, and whose deletion is not under way yet. k.mu is held.
func (k *Keeper) beginDeletions(r LogReader, ids iter.Seq[uint64], wasDeleted func(topic uint64) bool) (gone []*fsm.Close) {
	for id := range ids {
		if !wasDeleted(id) {
			continue
		}
		if begun := k.catalog.deleting[id]; begun == nil || begun.Err() != nil {
			k.catalog.deleting[id] = r.Context
			gone = append(gone, &fsm.Close{Topic: id, Name: k.live[id].Name})
		}
	}
	return gone
}

func (k *Keeper) removeAll(r LogReader, gone []*fsm.Close) {
	for _, c := range gone {
		k.Remove(r, c, func() {})
	}
}

// deleteOlder deletes earlier topics of the same name. The name is locked.
func (k *Keeper) deleteOlder(ctx context.Context, name string, id uint64) error {
	k.mu.Lock()
	older := slices.DeleteFunc(slices.Clone(k.names[name].live), func(other uint64) bool { return other >= id })
	k.mu.Unlock()
	for _, o := range older {
		if err := k.deleteLocked(ctx, name, o, func() bool { return false }); err != nil {
			return err
		}
	}
	return nil
}

// delete deletes the broker's topic that id is bound to, unless another topic has the name now.
func (k *Keeper) delete(r LogReader, name string, id uint64) error {
	o, err := k.lock(r.Context, name, id)
	if err != nil {
		return err
	}
	defer o.unlock()

	endTurn, err := k.changing.take(r.Context, id)
	if err != nil {
		return err
	}
	defer endTurn()
	return k.deleteLocked(r.Context, name, id, r.Suspended)
}

func (k *Keeper) deleteLocked(ctx context.Context, name string, id uint64, suspended func() bool) error {
	b, bound := k.bound.Get(id)
	switch {
	case bound && b.Gone:
		return nil
	case suspended():
		return errSuspended
	case !bound, b.Released: // the broker has no topic that belongs to this id; store a tombstone, so that a replay does not create it
		return k.bind(id, Binding{Name: name, Gone: true})
	}
	if err := k.revoke(ctx, id); err != nil {
		return err
	}
	if err := k.broker.WaitUp(ctx); err != nil {
		return err
	}
	info, err := k.broker.Topic(ctx, name)
	missing := errors.Is(err, broker.ErrNoTopic) // or not listed yet; deleting a missing topic is no error
	switch {
	case err != nil && !missing:
		return fmt.Errorf("look the topic up: %w", err)
	case suspended(): // the wait for the broker may have been long
		return errSuspended
	case missing || info.UUID == b.UUID || b.wasBoundTo(info) || k.wasLoaded(id, info):
		failpoint.Hit(failpoint.TopicDeleteBefore)
		if err := k.broker.DeleteTopic(ctx, name); err != nil {
			return fmt.Errorf("delete the topic: %w", err)
		}
		failpoint.Hit(failpoint.TopicDeleteAfter)
		k.log.Info("deleted topic on the broker", "topic", name, "topic-id", id)
	}
	b.Gone = true
	return k.bind(id, b)
}
