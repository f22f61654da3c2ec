package apply

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/repair"
	"lockstep/internal/watch"
)

// createCatalogTopics creates all topics of the catalog on the broker if groups have places,
// also topics of which this node holds no partition. Consumers commit offsets at any
// coordinator, whose broker must know the topic, and describe topics anywhere. Partitions that
// this node does not hold stay empty. The feeder of the catalog's group calls it.
func (t *topics) createCatalogTopics(c *fsm.Catalog) {
	if len(c.Placements) == 0 {
		return
	}
	var todo []*fsm.Open
	for _, ct := range c.Topics {
		if ct.State == fsm.TopicDeleting || ct.Opened == 0 {
			continue
		}
		o := &fsm.Open{Topic: ct.ID, Name: ct.Name, Total: int32(len(ct.Groups)), Config: ct.Config, Revision: ct.Revision, Adopted: ct.Adopted}
		t.noteOpened(o)
		t.mu.Lock()
		if t.catalogTopics[o.Topic] < o.Total {
			t.catalogTopics[o.Topic] = o.Total
			todo = append(todo, o)
		}
		t.mu.Unlock()
	}
	if len(todo) == 0 {
		return
	}
	t.wg.Go(func() {
		for _, o := range todo {
			t.createCatalogTopic(o)
		}
	})
}

// createCatalogTopic tries until the broker has the topic, or must not have it.
func (t *topics) createCatalogTopic(o *fsm.Open) {
	for backoff := minBackoff; t.ctx.Err() == nil; backoff = min(2*backoff, maxBackoff) {
		err := t.broker.WaitUp(t.ctx)
		var l *appendPermit
		if err == nil {
			l, err = t.ensure(t.ctx, fsm.TP{Topic: o.Topic})
		}
		var d *repair.QuarantineError
		switch {
		case err == nil:
			l.release()
			return
		case errors.Is(err, ErrClosed), errors.Is(err, context.Canceled):
			return
		case errors.As(err, &d):
			t.log.Warn("the broker has another topic of that name: consumers that are coordinated here cannot commit offsets of it", "topic", o.Name, "reason", d.Error())
			return
		}
		t.log.Debug("cannot make a topic on the broker yet", "topic", o.Name, "error", err)
		watch.Pause(t.ctx, backoff)
	}
}
