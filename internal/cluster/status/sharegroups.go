package status

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// ShareGroups has the number of share groups, and details of the first announce.MaxShareGroups by name.
type ShareGroups struct {
	Total  int          `json:"total"`  // the number of share groups
	Groups []ShareGroup `json:"groups"` // the first share groups, by name
}

// ShareGroup sums the reports of the partitions' leaders, which may be a few seconds old.
type ShareGroup struct {
	announce.ShareGroupReport
	Members int `json:"members"` // the number of members
}

func (r *Reporter) shareGroups() ShareGroups {
	members := make(map[string]int)
	r.node.Catalog().Read(func(g *fsm.Group) {
		for name := range g.Catalog.Consumers.ShareGroups() {
			members[announce.ShownGroup(name)] += g.Catalog.Consumers.Groups[name].Members.Size()
		}
	})
	s := ShareGroups{Total: len(members)}
	announced := r.monitor.Announcements()
	for _, name := range slices.Sorted(maps.Keys(members))[:min(len(members), announce.MaxShareGroups)] {
		g := ShareGroup{announce.ShareGroupReport{Name: name}, members[name]}
		for _, a := range announced {
			if i := slices.IndexFunc(a.ShareGroups, func(report announce.ShareGroupReport) bool { return report.Name == name }); i >= 0 {
				g.Lag += a.ShareGroups[i].Lag
				g.Locks += a.ShareGroups[i].Locks
			}
		}
		s.Groups = append(s.Groups, g)
	}
	return s
}
