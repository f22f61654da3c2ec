package requests

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/groups/offsetslog"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
)

// HasGroups implements proxy.ConsumerGroups.
func (rq *Requests) HasGroups() (some bool) {
	rq.node.Catalog().Read(func(s *fsm.Group) { some = len(s.Catalog.Consumers.Groups)+len(s.Catalog.Consumers.Deleted) > 0 })
	return some
}

// HasGroup implements proxy.ConsumerGroups.
func (rq *Requests) HasGroup(name string) (has bool) {
	rq.node.Catalog().Read(func(s *fsm.Group) { has = s.Catalog.Consumers.Groups[name] != nil })
	return has
}

// OffsetsLog implements proxy.ConsumerGroups.
func (rq *Requests) OffsetsLog() proxy.OffsetsLog {
	if log := rq.coordinator.offsets.Load(); log != nil {
		return log
	}
	return nil
}

// keepOffsetsLog keeps one emulated __consumer_offsets log per leadership, and none on a follower. The log survives a coordinator
// restart, because its offsets must not repeat within a Raft term.
func (rq *Requests) keepOffsetsLog(g *raftnode.Group, leading *raftnode.Leadership) {
	now := rq.coordinator.offsets.Load()
	if leading == nil {
		rq.coordinator.offsets.Store(nil)
	} else if now == nil || now.Term != leading.Term {
		rq.coordinator.offsets.Store(offsetslog.New(leading.Term, &groupsLog{rq, g, leading.Term}))
	}
}

// ChangedAt implements offsetslog.Catalog.
func (l *groupsLog) ChangedAt() time.Time { return l.g.ChangedAt() }

// Leads implements offsetslog.Catalog.
func (l *groupsLog) Leads(ctx context.Context, confirm bool) bool {
	if confirm && l.requests.ConfirmLeader(ctx, l.g.ID) != nil {
		return false
	}
	leading := l.g.Leading.Get()
	return leading != nil && leading.Term == l.term
}
