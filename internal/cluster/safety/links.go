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

// connectedWithout reports whether another voter would reach a majority if one stopped.
func (g *countedGroup) connectedWithout(stopped *replica) bool {
	return slices.ContainsFunc(g.voters, func(v *replica) bool {
		reached := g.count(func(o *replica) bool { return o != stopped && v.reaches(o) })
		return v != stopped && reached >= g.majority()
	})
}
