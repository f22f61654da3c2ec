package requests

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

const (
	// idleAfter is how long a consumer group without a committed generation counts as non-empty after a member was last active.
	// Every retention of offsets is extended by the same time. That also covers the ten minutes between Kafka's checks.
	idleAfter = 30 * time.Minute
	// expireEvery is how often the catalog's leader lets offsets expire.
	expireEvery = time.Minute
)

// offsetsLoop lets the offsets of consumer groups without members expire.
func (rq *Requests) offsetsLoop(ctx context.Context) {
	for range watch.Each(ctx, time.Tick(expireEvery)) {
		if err := rq.expireOffsets(ctx); err != nil && ctx.Err() == nil {
			rq.log.Debug("cannot update consumer groups now", "error", err)
		}
	}
}

// expireOffsets proposes the deletion of expired offsets. Only the group coordinator does so: without a coordinator members
// cannot heartbeat, and their groups would look empty.
func (rq *Requests) expireOffsets(ctx context.Context) error {
	co := rq.GroupCoordinator()
	if co == nil {
		return nil
	}
	defer co.DropDeleted(rq.HasCommitted) // also if an earlier proposal has removed the last group

	var groups int
	rq.node.Catalog().Read(func(s *fsm.Group) { groups = len(s.Catalog.Consumers.Groups) })
	if groups == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()

	quiet := cmp.Or(rq.cfg.IdleAfter, idleAfter)
	retention := rq.view.RetentionSettings().Offsets + quiet
	rq.expireUnsubscribed(co, retention)
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindExpireOffsets,
		consumers.ExpireOffsets{RetentionMs: retention.Milliseconds(), QuietMs: quiet.Milliseconds()})
	return err
}

// readConsumers calls f with a catalog that has every commit acknowledged before the call. f must not keep or change it.
func (rq *Requests) readConsumers(ctx context.Context, f func(*fsm.Catalog)) error {
	if err := rq.CatalogCurrent(ctx); err != nil {
		return err
	}
	rq.node.Catalog().Read(func(g *fsm.Group) { f(g.Catalog) })
	return nil
}

// Committed implements proxy.ConsumerGroups.
func (rq *Requests) Committed(ctx context.Context, groups []string) (map[string][]proxy.CommittedOffset, error) {
	out := make(map[string][]proxy.CommittedOffset)
	err := rq.readConsumers(ctx, func(cat *fsm.Catalog) {
		for _, name := range groups {
			if cat.Consumers.Has(name) && out[name] == nil { // a request may repeat a name
				out[name] = committedOffsets(cat, name)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	for _, offsets := range out {
		slices.SortFunc(offsets, func(a, b proxy.CommittedOffset) int {
			return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
	}
	return out, nil
}

// committedOffsets also lists partitions that have only a staged offset.
func committedOffsets(cat *fsm.Catalog, group string) []proxy.CommittedOffset {
	var committed map[fsm.TP]consumers.CommittedOffset
	if g := cat.Consumers.Groups[group]; g != nil {
		committed = g.Offsets
	}
	offsets := make([]proxy.CommittedOffset, 0, len(committed))
	unstable := make(map[fsm.TP]bool)
	for tp := range cat.Consumers.Unstable(group) {
		unstable[tp] = true
		if _, ok := committed[tp]; !ok {
			offsets = append(offsets, proxy.CommittedOffset{Topic: cat.Topics[tp.Topic].Name, Partition: tp.Partition, Offset: -1, LeaderEpoch: -1, Unstable: true})
		}
	}
	for tp, o := range committed {
		offsets = append(offsets, proxy.CommittedOffset{Topic: cat.Topics[tp.Topic].Name, Partition: tp.Partition,
			Offset: o.Offset, LeaderEpoch: o.LeaderEpoch.Kafka(), Metadata: o.Metadata, Unstable: unstable[tp]})
	}
	return offsets
}

// HasCommitted reports whether this node knows of a commit of the consumer group, or of staged offsets.
func (rq *Requests) HasCommitted(group string) (has bool) {
	rq.node.Catalog().Read(func(g *fsm.Group) { has = g.Catalog.Consumers.Has(group) })
	return has
}

// CommittedGroups implements proxy.ConsumerGroups.
func (rq *Requests) CommittedGroups(ctx context.Context) ([]string, error) {
	var names []string
	err := rq.readConsumers(ctx, func(cat *fsm.Catalog) { names = slices.Collect(maps.Keys(cat.Consumers.Groups)) })
	slices.Sort(names)
	return names, err
}
