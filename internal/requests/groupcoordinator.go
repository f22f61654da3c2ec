package requests

import (
	"context"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/groups/offsetslog"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// From feature level fsm.CoordinatorLevel on, the leader of the catalog (the metadata Raft group) coordinates all consumer
// groups. The coordinator starts from the committed state, and stops when the leadership ends.

// groupCoordinator holds this node's coordinator of consumer groups, if it has one.
type groupCoordinator struct {
	now     watch.Value[*coordinator.Coordinator]
	term    uint64 // of the last coordinator; owned by manageGroups
	offsets atomic.Pointer[offsetslog.Log]
}

// Coordinator implements proxy.ConsumerGroups.
func (c *Requests) Coordinator() proxy.Coordinator { return ForClients(c.GroupCoordinator()) }

// GroupCoordinator returns this node's coordinator, nil if it has none.
func (c *Requests) GroupCoordinator() *coordinator.Coordinator { return c.coordinator.now.Get() }

// AwaitCoordinator implements proxy.ConsumerGroups.
func (c *Requests) AwaitCoordinator(ctx context.Context) bool {
	for {
		now, replaced := c.coordinator.now.Changed()
		leader, elected := c.node.Catalog().Leader.Changed()
		switch {
		case leader != 0 && leader != c.cfg.Self:
			return false
		case now != nil && !watch.Closed(now.Ended()):
			return true
		}
		select {
		case <-replaced:
		case <-elected:
		case <-ctx.Done():
			return false
		}
	}
}

// manageGroups starts and stops coordinators until the context ends. A witness (a node that only votes) runs none: no member can
// reach it, so it would expire them all.
func (c *Requests) manageGroups(ctx context.Context) {
	if c.node.IsWitness(c.cfg.Self) {
		return
	}
	g := c.node.Catalog()
	defer c.endCoordinator()
	for {
		leading, leadershipChanged := g.Leading.Changed()
		_, changed := g.CatalogChanged().Changed()
		var raised <-chan struct{}
		if c.node.FeatureLevel() < fsm.CoordinatorLevel {
			leading, raised = nil, changed
		}
		c.keepOffsetsLog(g, leading)
		var again <-chan time.Time
		if err := c.coordinateIn(ctx, g, leading); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot coordinate consumer groups yet", "error", err, "next", "retrying shortly")
			again = time.After(retryEvery)
		}
		var ended <-chan struct{}
		if now := c.coordinator.now.Get(); now != nil {
			ended = now.Ended()
		}
		select {
		case <-leadershipChanged:
		case <-raised:
		case <-ended:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (c *Requests) endCoordinator() {
	if old := c.coordinator.now.Get(); old != nil {
		c.coordinator.now.Set(nil)
		old.Close()
	}
}

func (c *Requests) groupSettings() coordinator.Settings {
	s := c.cfg.GroupSettings()
	s.LeaderEpochs, s.BothProtocols = c.hasLevel(fsm.LeaderEpochLevel), c.hasLevel(fsm.ShareLevel)
	s.StaticStreams = c.hasLevel(fsm.StaticStreamsLevel)
	return s
}

// coordinateIn starts a coordinator for the current leadership if needed, and stops it if leading is nil.
func (c *Requests) coordinateIn(ctx context.Context, g *raftnode.Group, leading *raftnode.Leadership) error {
	if now := c.coordinator.now.Get(); now != nil && leading != nil && c.coordinator.term == leading.Term && !watch.Closed(now.Ended()) {
		return nil
	}
	c.endCoordinator()
	if leading == nil {
		return nil
	}
	if c.coordinator.term == leading.Term {
		ctx, cancel := context.WithTimeout(ctx, submitTimeout)
		defer cancel()
		// A barrier: once it is committed, all proposals of the previous coordinator are decided.
		if _, err := c.Submit(ctx, fsm.CatalogGroup, fsm.KindTouchGroups, consumers.TouchGroups{}); err != nil {
			return err
		}
	}
	committed := make(map[string]coordinator.Committed)
	g.Read(func(s *fsm.Group) {
		for name, consumer := range s.Catalog.Consumers.Groups {
			if consumer.Generation != nil || consumer.Members != nil || consumer.LastMemberMs != 0 {
				committed[name] = coordinator.Committed{Generation: consumer.Generation, Members: consumer.Members, Of: consumer.Of()}
			}
		}
	})
	next, err := coordinator.New(leading.Term, committed, c.groupSettings, &groupsLog{c, g, leading.Term}, c.log)
	if err != nil {
		return err
	}
	c.coordinator.term = leading.Term
	c.coordinator.now.Set(next)
	return nil
}

// groupsLog is the catalog's log as a coordinator uses it.
type groupsLog struct {
	c    *Requests
	g    *raftnode.Group
	term uint64
}

// Propose implements coordinator.Log. It only fails when the leadership has ended.
func (l *groupsLog) Propose(cmd fsm.Command, done func(fsm.Result, error)) { l.g.Propose(cmd, done) }

// HasGroup implements coordinator.Log.
func (l *groupsLog) HasGroup(group string) bool { return l.c.HasCommitted(group) }

// Read implements coordinator.Log.
func (l *groupsLog) Read(f func(*fsm.Group)) { l.g.Read(f) }

// Topics implements coordinator.Log.
func (l *groupsLog) Topics(known uint64) (topics *coordinator.Topics) {
	l.g.Read(func(s *fsm.Group) { topics = coordinator.TopicsOf(s.Catalog, known) })
	return topics
}

// Confirm implements coordinator.Log.
func (l *groupsLog) Confirm(done func(error)) {
	go func() {
		err := l.c.leaderChecks[l.g.ID].wait(l.c.ctx, l.c.ctx.Done())
		if r := l.g.Raft(); err == nil && (r == nil || r.CurrentTerm() != l.term) {
			err = proposer.ErrNotLeader // another node has coordinated in the meantime
		}
		done(err)
	}()
}

// expireUnsubscribed passes the expired offsets of non-empty groups to the coordinator, which deletes the offsets of topics that
// the members no longer subscribe to.
func (c *Requests) expireUnsubscribed(co *coordinator.Coordinator, retention time.Duration) {
	old := make(map[string][]coordinator.TopicOffsets)
	var before int64
	c.node.Catalog().Read(func(s *fsm.Group) {
		before = s.ClockMs - retention.Milliseconds()
		for name, g := range s.Catalog.Consumers.Groups {
			if !g.HasMembers() {
				continue // an empty group expires as a whole
			}
			for tp, o := range g.Offsets {
				if o.CommitMs < before {
					old[name] = append(old[name], coordinator.TopicOffsets{Topic: s.Catalog.Topics[tp.Topic].Name, Partitions: []fsm.TP{tp}})
				}
			}
		}
	})
	for name, offsets := range old {
		co.Expire(name, offsets, before)
	}
}
