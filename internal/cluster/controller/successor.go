package controller

import (
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
)

// succession holds a Raft group's leader and the candidates for a leadership transfer.
type succession struct {
	own        fitness.Leader
	candidates []fitness.Candidate
}

// succession lists the other voters that are assigned to the group and not leaving. upSince may be nil.
func (b *balancer) succession(g *raftnode.Group, announced map[int32]*announce.Announcement, upSince map[int32]time.Time) succession {
	s := succession{own: announced[b.cfg.Self].AsLeader(g)}
	paces := announce.Paces(g.Voters(), announced)
	s.own.Commit = paces.AtBest(b.cfg.Self)

	for _, id := range b.onlyPlaced(g.ID, raftnode.Without(b.node.Remaining(g.Voters()), b.cfg.Self)) {
		c := candidate(id, g.ID, announced)
		c.Drained = b.isDrained(id)
		c.UpSince = upSince[id]
		c.Commit = paces.AtWorst(id, b.cfg.Self)
		s.candidates = append(s.candidates, c)
	}
	return s
}

// candidate describes a node as a possible successor, based on the announcements. The peers' view of its back-off counts too,
// because a node that has just started may not know that it should back off.
func candidate(id int32, group uint32, announced map[int32]*announce.Announcement) fitness.Candidate {
	c := fitness.Candidate{ID: id, Node: announced[id].Fitness(), Replica: announced[id].Replica(group)}
	c.Replica.BackingOff = c.Replica.BackingOff || announce.LossesOf(id, announced).BackoffSeconds > 0
	return c
}

// best returns the successor for a reason, 0 if there is none.
func (s succession) best(m fitness.TransferReason) int32 {
	return fitness.Successor(m, s.own, s.candidates, time.Now())
}

// among keeps the candidates for which keep is true.
func (s succession) among(keep func(id int32) bool) succession {
	s.candidates = slices.DeleteFunc(slices.Clone(s.candidates), func(c fitness.Candidate) bool { return !keep(c.ID) })
	return s
}

// bestFollower returns the best successor for a leader that must step down, 0 if there is none. It is safe for concurrent use.
func (b *balancer) bestFollower(g *raftnode.Group, announced map[int32]*announce.Announcement) int32 {
	return b.succession(g, announced, nil).best(fitness.Leave)
}
