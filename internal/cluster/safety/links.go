package safety

import "slices"

// reaches reports whether two nodes vote, and no cut is known between them in either direction.
func (r *replica) reaches(o *replica) bool {
	return r.votes() && o.votes() && !slices.Contains(r.Unheard, o.ID) && !slices.Contains(o.Unheard, r.ID)
}

// spareLinks returns how many voters may fail while each of the others still reaches a majority. It is never negative, because
// a group works as long as its leader reaches one.
func (g *countedGroup) spareLinks() int {
	fewest := len(g.voters)
	for _, v := range g.voters {
		if v.votes() {
			fewest = min(fewest, g.count(v.reaches))
		}
	}
	return max(fewest-g.majority(), 0)
}

// splitWithout reports whether enough voters would be up without one, but cuts keep every node with a broker from reaching that many.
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

// Connects reports whether a cut link would cost a Raft group its majority if a node were removed.
func (r *Report) Connects(id int32) bool {
	return slices.ContainsFunc(r.groups, func(g countedGroup) bool {
		remaining := len(g.voters) - 1
		return slices.Contains(g.voters, g.replicas[id]) && g.splitWithout(g.replicas[id], remaining/2+1)
	})
}
