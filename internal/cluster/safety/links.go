package safety

import (
	"slices"

	"lockstep/internal/sys/quorum"
)

// reaches reports whether both nodes vote, and the network between them is not known to be cut in either direction.
func (r *replica) reaches(o *replica) bool {
	return r.votes() && o.votes() && !slices.Contains(r.CutOffFrom, o.ID) && !slices.Contains(o.CutOffFrom, r.ID)
}

// spareLinks returns how many voters may fail while each remaining voter still reaches a majority. It is never negative, because a
// group works as long as its leader reaches a majority.
func (g *countedGroup) spareLinks() int {
	fewest := len(g.voters)
	for _, v := range g.voters {
		if v.votes() {
			fewest = min(fewest, g.count(v.reaches))
		}
	}
	return max(fewest-g.majority(), 0)
}

// splitWithout reports whether a network partition would leave the group without a quorum if a voter were gone: enough voters would
// be up, but no node with a broker would reach that many.
func (g *countedGroup) splitWithout(gone *replica, enough int) bool {
	stays := func(v *replica) bool { return v != gone && v.votes() }
	mayLead := func(v *replica) bool { return stays(v) && v.hasBroker() }
	if !gone.votes() || g.count(stays) < enough || g.count(mayLead) == 0 {
		return false
	}

	return !slices.ContainsFunc(g.voters, func(v *replica) bool {
		return mayLead(v) && g.count(func(o *replica) bool { return stays(o) && v.reaches(o) }) >= enough
	})
}

// RemovalBreaksQuorum reports whether removing a node would cost a Raft group its majority, because the remaining voters cannot
// reach each other.
func (r *Report) RemovalBreaksQuorum(id int32) bool {
	return slices.ContainsFunc(r.groups, func(g countedGroup) bool {
		remaining := len(g.voters) - 1
		return slices.Contains(g.voters, g.replicas[id]) && g.splitWithout(g.replicas[id], quorum.Majority(remaining))
	})
}
