package controller

import (
	"context"
	"errors"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// expireLogEvery is short, so that a node that is often restarted trims its logs too.
const expireLogEvery = time.Minute

// logExpiryLoop removes old entries from this node's log of a group, and with them the records that were deleted since.
func (c *Controller) logExpiryLoop(ctx context.Context, g *raftnode.Group) {
	var erasedAt time.Time
	var overdue int32 // this group's contribution to c.overdueLogs
	for watch.Pause(ctx, min(expireLogEvery, g.ExpiryStep()/2)) {
		c.padLog(ctx, g)

		durable, slowest := c.durableOnAllBrokers(g)
		err := g.ExpireLog(ctx, durable)

		before := overdue
		overdue = 0
		if errors.Is(err, raftnode.ErrLogOverdue) && !c.view.Away(g) {
			overdue = 1
		}
		c.overdueLogs.Add(overdue - before)

		// Erase the deleted entries, and warn, at most once per expiry step.
		if time.Since(erasedAt) < g.ExpiryStep() {
			continue
		}
		erasedAt = time.Now()
		err = errors.Join(err, g.EraseLog(ctx))
		if err != nil && ctx.Err() == nil && !c.view.Away(g) {
			c.log.Warn("deleted records may still be in the raft log", "group", g.ID, "error", err, "slowest-broker", slowest,
				"next", "see lockstep status: entries stay until every broker is up and has them")
		}
	}
}

// LogAgeFindings returns the warnings for lockstep status. It is safe for concurrent use.
func (c *Controller) LogAgeFindings() []finding.Finding {
	if c.overdueLogs.Load() == 0 {
		return nil
	}
	return []finding.Finding{finding.New(finding.LogTooOld, "its Raft logs have records that are older than raft.log_max_age: they stay until every broker is up and has them")}
}

func (l *links) padLog(ctx context.Context, g *raftnode.Group) {
	if l.view.Away(g) { // no entry would reach this node
		return
	}
	if err := g.PadLog(ctx); err != nil {
		l.log.Debug("cannot append to an idle raft log now", "group", g.ID, "error", err)
	}
}

// durableOnAllBrokers returns the index up to which the brokers of all voters have a group's entries on disk, and the node whose
// broker is furthest behind. The index is 0 if a broker is down, incomplete or unknown: a Raft log may then have the second copy
// of a record.
func (l *links) durableOnAllBrokers(g *raftnode.Group) (index uint64, slowest int32) {
	announced := l.view.Announcements()
	for _, id := range l.node.WithBroker(g.Voters()) {
		a := announced[id]
		if !announce.HasBroker(a) || int(g.ID) >= len(a.Groups) || a.Groups[g.ID].Table.Damaged() > 0 {
			return 0, id
		}
		if durable := a.Groups[g.ID].DurableIndex; slowest == 0 || durable < index {
			index = durable
			slowest = id
		}
	}
	return index, slowest
}

// snapshotForNewServer takes a snapshot before a server is added, so that the server does not receive old entries with deleted
// records. A failure does not delay the addition: the new replica matters more, and its log expires like any other.
func (l *links) snapshotForNewServer(ctx context.Context, g *raftnode.Group) {
	durable, _ := l.durableOnAllBrokers(g)
	if err := g.SnapshotForNewServer(ctx, durable); err != nil && ctx.Err() == nil {
		l.log.Warn("a new member may get old raft entries instead of a snapshot", "group", g.ID, "error", err)
	}
}
