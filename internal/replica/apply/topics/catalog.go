package topics

import (
	"context"
	"errors"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/replica/repair"
)

// catalogProgress is what the keeper has begun to do for the reader of the catalog's Raft log. The keeper's mu guards it.
type catalogProgress struct {
	partitions map[uint64]int32           // partition counts that CreateCatalogTopics has handled
	deleting   map[uint64]context.Context // deletions that RemoveDeleted has begun, with the context that cancels each

	// unlisted has the live bindings that RemoveNewlyDeleted has not found in the catalog. For the others, the catalog's journal
	// reports the deletion.
	unlisted map[uint64]bool

	created, removed changes.Cursor // of CreateCatalogTopics and RemoveNewlyDeleted
}

func newCatalogProgress() catalogProgress {
	return catalogProgress{partitions: make(map[uint64]int32), deleting: make(map[uint64]context.Context), unlisted: make(map[uint64]bool)}
}

// CreateCatalogTopics creates every catalog topic on the broker if Raft groups are placed on subsets of the nodes, even topics
// with no partition here. Consumers commit offsets at any coordinator, whose broker must know the topic, and describe topics
// anywhere. Partitions hosted elsewhere stay empty. The reader of the catalog's Raft log calls it.
func (k *Keeper) CreateCatalogTopics(c *fsm.Catalog) {
	if len(c.Placements) == 0 {
		return
	}
	k.mu.Lock()
	ids, complete := c.ChangedTopics(&k.catalog.created)
	k.mu.Unlock()
	if !complete {
		ids = slices.Collect(maps.Keys(c.Topics))
	}

	var todo []*fsm.Open
	for _, id := range ids {
		ct := c.Topics[id]
		if ct == nil || ct.State == fsm.TopicDeleting || ct.Opened == 0 {
			continue
		}
		if b, _ := k.bound.Get(ct.ID); b.Gone { // the catalog lags; nothing would delete the topic again
			continue
		}
		o := &fsm.Open{Topic: ct.ID, Name: ct.Name, Total: int32(len(ct.Groups)), Config: ct.Config, Revision: ct.Revision, Adopted: ct.Adopted}
		k.NoteOpened(o)
		k.mu.Lock()
		if k.catalog.partitions[o.Topic] < o.Total {
			k.catalog.partitions[o.Topic] = o.Total
			todo = append(todo, o)
		}
		k.mu.Unlock()
	}
	for _, o := range todo {
		k.wg.Go(func() {
			k.retry(k.ctx, func() error { return k.createCatalogTopic(o) }, "cannot create a topic on the broker yet", "topic", o.Name)
		})
	}
}

// createCatalogTopic returns nil when the broker has the topic, or must not have it.
func (k *Keeper) createCatalogTopic(o *fsm.Open) error {
	if err := k.broker.WaitUp(k.ctx); err != nil {
		return err
	}
	permit, err := k.Ensure(k.ctx, fsm.TP{Topic: o.Topic})
	var foreign *repair.QuarantineError
	switch {
	case err == nil:
		permit.Release()
	case errors.As(err, &foreign):
		k.log.Warn("the broker has a different topic of the same name: "+
			"consumer groups that this node coordinates cannot commit offsets for the topic", "topic", o.Name, "reason", foreign.Error())
	case !errors.Is(err, ErrDeleted):
		return err
	}
	return nil
}
