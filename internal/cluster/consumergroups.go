package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/view"
	"lockstep/proxy"
)

// GroupBroker is the local broker's consumer group API. Any goroutine; a call may take as long
// as its context allows.
type GroupBroker interface {
	// OccupiedGroups returns the consumer groups that have members.
	OccupiedGroups(ctx context.Context) ([]string, error)
	// EvictMembers removes every member of the consumer groups and returns how many there were.
	// They notice at their next request and join again. It returns an error while the broker
	// cannot say yet who the members are.
	EvictMembers(ctx context.Context, groups []string) (int, error)
}

const (
	// touchEvery is how often a coordinator reports which of its consumer groups have members.
	touchEvery = 10 * time.Minute
	// idleAfter is how long a consumer group counts as occupied after the last report that it
	// has members. It is more than twice touchEvery, because reports may be late when the
	// coordinator changes or a broker is down. Offsets are kept longer by the same time.
	idleAfter = 3 * touchEvery
	// expireEvery is how often the catalog's leader lets offsets expire.
	expireEvery = time.Minute
	// evictTimeout bounds one attempt to take slots over.
	evictTimeout = 30 * time.Second
)

// slotLoop takes over the slots that the catalog assigns to this node. Its broker may still
// have members from an earlier time as coordinator. They have joined elsewhere since, so their
// old member ids and generations must become invalid.
func (c *Requests) slotLoop(ctx context.Context) {
	retry := time.NewTimer(0)
	defer retry.Stop()
	warned := false
	for {
		_, changed := c.node.Catalog().CatalogChanged().Changed()
		broker := c.cfg.BrokerChanged()
		err := c.takeSlots(ctx)
		if err != nil {
			if !warned && ctx.Err() == nil {
				c.log.Warn("cannot coordinate consumer groups yet", "error", err, "next", "tried again until the broker answers")
			}
			retry.Reset(time.Second)
		}
		warned = err != nil
		select {
		case <-changed:
		case <-broker:
		case <-retry.C:
		case <-ctx.Done():
			return
		}
	}
}

// takeSlots takes over the assigned slots that this node does not hold yet.
func (c *Requests) takeSlots(ctx context.Context) error {
	if view.FeatureLevel(c.node) >= fsm.CoordinatorLevel {
		return nil
	}
	slots := view.CoordinatorSlots(c.node)
	held := c.view.HeldSlots(slots)
	due := make(map[int]int64)
	for i, s := range slots {
		if s.Node == c.cfg.Self && held[i] == 0 {
			due[i] = s.Epoch
		}
	}
	if len(due) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, evictTimeout)
	defer cancel()
	if b := c.cfg.GroupBroker; b != nil {
		if err := c.evict(ctx, b, func(group string) bool { return due[proxy.GroupSlot(group, len(slots))] != 0 }); err != nil {
			return err
		}
	}
	c.view.TakeSlots(due)
	return nil
}

// evict removes the members of the consumer groups that are taken over. It includes the
// consumer groups in the catalog, because a broker that has just started does not list those
// that it has not loaded.
func (c *Requests) evict(ctx context.Context, b GroupBroker, due func(group string) bool) error {
	groups, err := b.OccupiedGroups(ctx)
	if err != nil {
		return err
	}
	c.node.Catalog().Read(func(g *fsm.Group) { groups = slices.AppendSeq(groups, maps.Keys(g.Catalog.ConsumerGroups)) })
	groups = slices.DeleteFunc(groups, func(group string) bool { return !due(group) })
	slices.Sort(groups)
	evicted, err := b.EvictMembers(ctx, slices.Compact(groups))
	if evicted > 0 {
		c.log.Info("removed members from before this node coordinated their groups", "members", evicted)
	}
	return err
}

// offsetsLoop reports consumer groups with members, and lets the offsets of the others expire.
func (c *Requests) offsetsLoop(ctx context.Context) {
	touch, expire := time.NewTicker(touchEvery), time.NewTicker(expireEvery)
	defer touch.Stop()
	defer expire.Stop()
	for {
		var err error
		select {
		case <-touch.C:
			err = c.touchGroups(ctx)
		case <-expire.C:
			err = c.expireOffsets(ctx)
		case <-ctx.Done():
			return
		}
		if err != nil && ctx.Err() == nil {
			c.log.Debug("cannot update consumer groups now", "error", err)
		}
	}
}

// touchGroups reports to the catalog which consumer groups have members on this node's broker.
func (c *Requests) touchGroups(ctx context.Context) error {
	if c.cfg.GroupBroker == nil || !c.cfg.Broker().Up || view.FeatureLevel(c.node) >= fsm.CoordinatorLevel {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, evictTimeout)
	defer cancel()
	occupied, err := c.cfg.GroupBroker.OccupiedGroups(ctx)
	if err != nil {
		return err
	}
	held := c.view.HeldSlots(view.CoordinatorSlots(c.node))
	var a fsm.TouchGroups
	for _, group := range occupied {
		if len(held) > 0 && held[proxy.GroupSlot(group, len(held))] != 0 {
			a.Groups = append(a.Groups, []byte(group))
		}
	}
	for part := range slices.Chunk(a.Groups, 1000) {
		if _, err := c.Submit(ctx, fsm.CatalogGroup, fsm.KindTouchGroups, fsm.TouchGroups{Groups: part}); err != nil {
			return err
		}
	}
	return nil
}

// expireOffsets lets the catalog drop expired offsets. Only its leader does that.
func (c *Requests) expireOffsets(ctx context.Context) error {
	g := c.node.Catalog()
	if g.Leading.Get() == nil {
		return nil
	}
	some := false
	g.Read(func(s *fsm.Group) { some = len(s.Catalog.ConsumerGroups) > 0 })
	if !some {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if co := c.GroupCoordinator(); co != nil {
		c.expireUnread(co, c.cfg.OffsetsRetention)
	}
	quiet := cmp.Or(c.cfg.IdleAfter, idleAfter)
	_, err := c.Submit(ctx, fsm.CatalogGroup, fsm.KindExpireOffsets,
		fsm.ExpireOffsets{RetentionMs: (c.cfg.OffsetsRetention + quiet).Milliseconds(), QuietMs: quiet.Milliseconds()})
	if co := c.GroupCoordinator(); co != nil && err == nil {
		co.DropDeleted(c.HasCommitted)
	}
	return err
}

// readConsumers calls f with a catalog that has every commit acknowledged before the call, and
// every one in the committer's queue. f must neither keep nor change it.
func (c *Requests) readConsumers(ctx context.Context, f func(*fsm.Catalog)) error {
	if err := c.commits.await(ctx); err != nil {
		return err
	}
	if err := c.CatalogCurrent(ctx); err != nil {
		return err
	}
	c.node.Catalog().Read(func(g *fsm.Group) { f(g.Catalog) })
	return nil
}

// Committed implements proxy.ConsumerGroups.
func (c *Requests) Committed(ctx context.Context, groups []string) (map[string][]proxy.CommittedOffset, error) {
	out := make(map[string][]proxy.CommittedOffset)
	err := c.readConsumers(ctx, func(cat *fsm.Catalog) {
		for _, name := range groups {
			g := cat.ConsumerGroups[name]
			if g == nil || out[name] != nil { // a request may repeat a name
				continue
			}
			offsets := make([]proxy.CommittedOffset, 0, len(g.Offsets))
			for tp, o := range g.Offsets {
				offsets = append(offsets, proxy.CommittedOffset{Topic: cat.Topics[tp.Topic].Name, Partition: tp.Partition,
					Offset: o.Offset, Metadata: o.Metadata})
			}
			out[name] = offsets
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

// HasCommitted implements proxy.ConsumerGroups.
func (c *Requests) HasCommitted(group string) (has bool) {
	c.node.Catalog().Read(func(g *fsm.Group) { has = g.Catalog.ConsumerGroups[group] != nil })
	return has
}

// CommittedGroups implements proxy.ConsumerGroups.
func (c *Requests) CommittedGroups(ctx context.Context) ([]string, error) {
	var names []string
	err := c.readConsumers(ctx, func(cat *fsm.Catalog) { names = slices.Collect(maps.Keys(cat.ConsumerGroups)) })
	slices.Sort(names)
	return names, err
}
