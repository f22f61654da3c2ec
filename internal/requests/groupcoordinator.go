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

// The leader of the catalog coordinates all consumer groups. The coordinator starts from the committed state, and stops when the
// leadership ends.

// groupCoordinator holds this node's coordinator of consumer groups, if it has one.
type groupCoordinator struct {
	now     watch.Value[*coordinator.Coordinator]
	term    uint64 // of the last coordinator; owned by manageGroups
	offsets atomic.Pointer[offsetslog.Log]
}

// Coordinator implements proxy.ConsumerGroups.
func (rq *Requests) Coordinator() proxy.Coordinator { return ForClients(rq.GroupCoordinator()) }

// GroupCoordinator returns this node's coordinator, nil if it has none.
func (rq *Requests) GroupCoordinator() *coordinator.Coordinator { return rq.coordinator.now.Get() }

// AwaitCoordinator implements proxy.ConsumerGroups.
func (rq *Requests) AwaitCoordinator(ctx context.Context) bool {
	for {
		now, replaced := rq.coordinator.now.Changed()
		leader, elected := rq.node.Catalog().Leader.Changed()
		switch {
		case leader != 0 && leader != rq.cfg.Self:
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

// manageGroups starts and stops coordinators until the context ends. A witness runs none: no member can reach
// it, so it would expire them all.
func (rq *Requests) manageGroups(ctx context.Context) {
	if rq.node.IsWitness(rq.cfg.Self) {
		return
	}
	g := rq.node.Catalog()
	defer rq.endCoordinator()
	for {
		leading, leadershipChanged := g.Leading.Changed()
		_, changed := g.CatalogChanged().Changed()
		var raised <-chan struct{}
		if rq.node.FeatureLevel() < fsm.MinServingLevel {
			leading = nil
			raised = changed
		}
		rq.keepOffsetsLog(g, leading)
		var again <-chan time.Time
		if err := rq.coordinateIn(ctx, g, leading); err != nil && ctx.Err() == nil {
			rq.log.Warn("cannot coordinate consumer groups yet", "error", err, "next", "retrying shortly")
			again = time.After(retryEvery)
		}
		var ended <-chan struct{}
		if now := rq.coordinator.now.Get(); now != nil {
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

func (rq *Requests) endCoordinator() {
	if old := rq.coordinator.now.Get(); old != nil {
		rq.coordinator.now.Set(nil)
		old.Close()
	}
}

// coordinateIn starts a coordinator for the current leadership if needed, and stops it if leading is nil.
func (rq *Requests) coordinateIn(ctx context.Context, g *raftnode.Group, leading *raftnode.Leadership) error {
	if now := rq.coordinator.now.Get(); now != nil && leading != nil && rq.coordinator.term == leading.Term && !watch.Closed(now.Ended()) {
		return nil
	}
	rq.endCoordinator()
	if leading == nil {
		return nil
	}
	if rq.coordinator.term == leading.Term {
		ctx, cancel := context.WithTimeout(ctx, submitTimeout)
		defer cancel()
		// A barrier: once it is committed, all proposals of the previous coordinator are decided.
		if _, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindTouchGroups, consumers.TouchGroups{}); err != nil {
			return err
		}
	}
	committed := make(map[string]coordinator.Committed)
	g.Read(func(s *fsm.Group) {
		for name, consumer := range s.Catalog.Consumers.Groups {
			if consumer.Generation != nil || consumer.Members != nil || consumer.LastMemberMs != 0 {
				committed[name] = coordinator.Committed{Generation: consumer.Generation, Members: consumer.Members, Type: consumer.UpdateType()}
			}
		}
	})
	next, err := coordinator.New(leading.Term, committed, rq.cfg.GroupSettings, &groupsLog{rq, g, leading.Term}, rq.log)
	if err != nil {
		return err
	}
	rq.coordinator.term = leading.Term
	rq.coordinator.now.Set(next)
	return nil
}

// groupsLog is the catalog's log as a coordinator uses it.
type groupsLog struct {
	requests *Requests
	g        *raftnode.Group
	term     uint64
}

// Propose implements coordinator.Log. It only fails when the leadership has ended.
func (l *groupsLog) Propose(cmd fsm.Command, done func(fsm.Result, error)) { l.g.Propose(cmd, done) }

// HasGroup implements coordinator.Log.
func (l *groupsLog) HasGroup(group string) bool { return l.requests.HasCommitted(group) }

// Read implements coordinator.Log.
func (l *groupsLog) Read(f func(*fsm.Group)) { l.g.Read(f) }

// ConfirmLeadership implements coordinator.Log.
func (l *groupsLog) ConfirmLeadership(done func(error)) {
	go func() {
		err := l.requests.leaderChecks[l.g.ID].wait(l.requests.ctx, l.requests.ctx.Done())
		if r := l.g.Raft(); err == nil && (r == nil || r.CurrentTerm() != l.term) {
			err = proposer.ErrNotLeader // another node has coordinated in the meantime
		}
		done(err)
	}()
}

// expireUnsubscribed passes the expired offsets of non-empty groups to the coordinator, which deletes the offsets of topics that
// the members no longer subscribe to.
func (rq *Requests) expireUnsubscribed(co *coordinator.Coordinator, retention time.Duration) {
	old := make(map[string][]coordinator.TopicPartitions)
	var before int64
	rq.node.Catalog().Read(func(s *fsm.Group) {
		before = s.ClockMs - retention.Milliseconds()
		for name, g := range s.Catalog.Consumers.Groups {
			if !g.HasMembers() {
				continue // an empty group expires as a whole
			}
			for tp, o := range g.Offsets {
				if o.CommitMs < before {
					old[name] = append(old[name], coordinator.TopicPartitions{Topic: s.Catalog.Topics[tp.Topic].Name, Partitions: []fsm.TP{tp}})
				}
			}
		}
	})
	for name, offsets := range old {
		co.Expire(name, offsets, before)
	}
}
