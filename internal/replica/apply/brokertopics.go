package apply

import (
	"context"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/topics"
)

// These methods expose the local broker's topics to the rest of the node. Package topics has the details.

// BoundTopics returns the newest topics that the broker has; nil before Open.
func (a *Applier) BoundTopics(limit int) []topics.Bound {
	if a.topics == nil {
		return nil
	}
	return a.topics.Newest(limit)
}

// IsBound reports whether the broker's topic belongs, or belonged, to the catalog.
func (a *Applier) IsBound(info broker.TopicInfo) bool { return a.topics.IsBound(info) }

// HadTopic reports whether a topic of the catalog has or had that name on this node.
func (a *Applier) HadTopic(name string) bool { return a.topics.HadName(name) }

// Compacted reports whether the local broker's copy of a topic may have offset gaps or fillers.
func (a *Applier) Compacted(topic uint64) bool { return a.topics.Compacted(topic) }

// SetTopicDefaults sets the defaults of topic settings: the local broker's, and the cluster's.
func (a *Applier) SetTopicDefaults(own, all map[string]string) { a.topics.SetDefaults(own, all) }

// SetBrokerDeletes says whether the broker enforces the topics' retention itself.
func (a *Applier) SetBrokerDeletes(deletes bool) { a.topics.SetBrokerDeletes(deletes) }

// AwaitConfigured returns when the broker has the newest settings of all its topics.
func (a *Applier) AwaitConfigured(ctx context.Context) error { return a.topics.AwaitConfigured(ctx) }

// FreeEmptied lets the broker remove the last segments of a topic whose records are all deleted.
func (a *Applier) FreeEmptied(ctx context.Context, topic uint64, ends int64, within time.Duration) error {
	return a.topics.FreeEmptied(ctx, topic, ends, within, func() bool {
		return !slices.ContainsFunc(a.lanesOf(topic), func(l *lane) bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return !l.serves() || l.queue.Load.Batches > 0 || l.progress.acked > l.start.want
		})
	})
}

// HandBackSettings restores the user's configs on the broker's topics, until the next write. It returns the busy topics.
func (a *Applier) HandBackSettings(ctx context.Context) (busy []string, err error) {
	b, able := a.cfg.Broker.(topics.OwnSettings)
	if !able {
		return nil, nil
	}
	return a.topics.HandBack(ctx, b, func(topic uint64) bool {
		return !slices.ContainsFunc(a.lanesOf(topic), func(l *lane) bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return !l.serves() || l.queue.Load.Batches > 0
		})
	})
}

// OwnSettings returns the id of the broker's topic, and the configs that it would have without a node.
func (a *Applier) OwnSettings(topic uint64, config map[string]string) (uuid [16]byte, own map[string]string, exists bool) {
	return a.topics.OwnSettings(topic, config)
}

// WithFillers counts the broker's topics that may have fillers.
func (a *Applier) WithFillers() int { return a.topics.WithFillers() }

// followCatalog deletes and creates the broker's topics after an entry of the catalog's Raft log. Both steps visit every topic, so
// they run once for an entry, however many commands it has. f.mu is held.
func (f *feeder) followCatalog(results []fsm.Result) {
	applied := func(kinds ...fsm.Kind) bool {
		return slices.ContainsFunc(results, func(r fsm.Result) bool { return r.Verdict == fsm.Done && slices.Contains(kinds, r.Kind) })
	}
	if applied(fsm.KindTopicClosed) {
		f.a.topics.RemoveDeleted(f.suspension.reader, f.machine.Catalog.WasDeleted)
	}
	if applied(fsm.KindTopicOpened, fsm.KindTopicConfigured, fsm.KindPlaceGroup) {
		f.a.topics.CreateCatalogTopics(f.machine.Catalog)
	}
}
