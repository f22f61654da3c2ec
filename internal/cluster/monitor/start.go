package monitor

import (
	"cmp"
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// addStart adds the startup progress of this node and of its cluster to the view. Call it after addGroups.
func (m *Monitor) addStart(v *proxy.View, nodes []*fsm.CatalogNode, last, announced map[int32]*Announcement) {
	registered := make(map[int32]*fsm.CatalogNode, len(nodes))
	for _, n := range nodes {
		registered[n.ID] = n
	}

	if !m.views.started {
		v.Starting = whyStarting(v, registered[m.cfg.Self] != nil, last)
		v.OlderNodeLevel = olderNodeLevel(last)
		m.views.started = v.Starting == ""
	}

	// An initial member is a voter from the first Raft configuration on, but is in the catalog only after it has registered.
	for _, s := range m.node.Catalog().Servers() {
		if registered[s.Node] == nil {
			v.Expected.Nodes = append(v.Expected.Nodes, s.Node)
			v.Expected.Registering = v.Expected.Registering || announced[s.Node] != nil
		}
	}
	for _, n := range nodes {
		if n.State == fsm.NodeJoining && !v.HasNode(n.ID) && !n.Returns() {
			v.Expected.Nodes = append(v.Expected.Nodes, n.ID)
		}
	}
	slices.Sort(v.Expected.Nodes)
}

// whyStarting returns proxy.View.Starting for a node that has not finished its start. Each condition needs only a majority, so
// that no node waits for one that is started after it.
func whyStarting(v *proxy.View, registered bool, last map[int32]*Announcement) string {
	switch {
	case !v.CatalogReady:
		return "it has not caught up with the catalog's leader yet"
	case !registered:
		return "it is not registered in the catalog yet"
	case v.FeatureLevel == 0 && !anyOutdated(last):
		return "the new cluster has no feature level yet"
	}
	return ""
}

// olderNodeLevel returns proxy.View.OlderNodeLevel.
func olderNodeLevel(announced map[int32]*Announcement) (level int) {
	for _, a := range announced {
		if a.FeatureLevel < cmp.Or(level, fsm.FeatureLevel) {
			level = max(a.FeatureLevel, 1)
		}
	}
	return level
}

// anyOutdated reports whether a node's build can hold the cluster at feature level 0. Without one, a majority raises the level.
func anyOutdated(announced map[int32]*Announcement) bool {
	for _, a := range announced {
		if a.FeatureLevel < fsm.CoordinatorLevel {
			return true
		}
	}
	return false
}
