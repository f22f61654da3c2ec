package announce

import (
	"time"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
)

// This file converts announcements to the inputs of package fitness, which judges node health.

// Fitness returns the node-wide health in an announcement, nil if a is nil.
func (a *Announcement) Fitness() *fitness.Node {
	if a == nil {
		return nil
	}
	n := &fitness.Node{Stopping: a.Stopping, Problem: a.Problem, Witness: a.IsWitness(), BrokerUp: a.Broker.Up, ClockOff: a.Clock.Off(),
		MissingAuthorizer: a.Broker.MissingAuthorizer, MissingAddress: a.MissingAddress()}
	for i := range a.Groups {
		rep := &a.Groups[i]
		if n.Incomplete == 0 {
			n.Incomplete = rep.Table.Damaged()
			n.IncompleteGroup = uint32(i)
		}
		n.RecentlyLate = n.RecentlyLate || rep.Pace.RecentlyLate
	}
	return n
}

// Replica returns the node's state in one Raft group. If a is nil, the result has no role.
func (a *Announcement) Replica(group uint32) fitness.Replica {
	if a == nil || int(group) >= len(a.Groups) {
		return fitness.Replica{Group: group}
	}
	rep := &a.Groups[group]
	r := fitness.Replica{Group: group, Role: rep.Role, Applied: rep.AppliedIndex, Broker: rep.BrokerIndex, Durable: rep.DurableIndex,
		Lag: seconds(rep.LagSeconds), RecentLag: rep.RecentLag(), Slow: rep.Pace.Slow, BackingOff: rep.Pace.BackingOff,
		Offline: rep.Table.Offline(), Incomplete: rep.Table.Damaged()}
	if f := rep.Log.Floor; f != nil {
		r.Checkpoint = f.Checkpoint
	}
	return r
}

// AsLeader converts this node's own announcement to the baseline that candidates for leadership are compared with.
func (a *Announcement) AsLeader(g *raftnode.Group) fitness.Leader {
	l := fitness.Leader{Replica: a.Replica(g.ID)}
	l.Applied = g.Log().Applied().Get()
	l.AppliedBefore = l.Applied
	if a != nil {
		l.AppliedBefore = a.Groups[g.ID].Pace.AppliedBefore
	}
	return l
}

// seconds converts a number from an announcement, which may be too large for a duration.
func seconds(s float64) time.Duration {
	return time.Duration(max(min(s, 9e9), -9e9) * float64(time.Second))
}

// CanVote reports whether a node counts towards a Raft majority.
func CanVote(a *Announcement) bool { return a.Fitness().Is(fitness.Votes) }

// HasBroker reports whether a node can vote and its broker is up, so that it counts as a replica.
func HasBroker(a *Announcement) bool { return a.Fitness().Is(fitness.HasBroker) }

// UnhealthyReason returns why a node cannot take over anything, empty if it can.
func UnhealthyReason(a *Announcement) string {
	_, why := fitness.Judge(a.Fitness())
	return why
}

// Serves reports whether a node can serve clients from its broker.
func Serves(a *Announcement) bool { return a.Fitness().Is(fitness.Serves) }
