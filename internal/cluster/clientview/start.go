package clientview

import (
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// withhold makes the view that of a node which has not caught up, for a catalog that is below fsm.MinServingLevel. Clients then
// find no leader and no coordinator, and retry. Call it after addGroups.
func withhold(s *Published, from *topicInputs) {
	s.AwaitsLevel = s.View.CatalogReady
	s.View.CatalogReady = false
	s.View.Coordinator = -1
	from.leaders = slices.Repeat([]int32{-1}, len(from.leaders))
}

// addStart adds the startup progress of this node and of its cluster to the view. Call it after addGroups.
func (pb *Publisher) addStart(s *Published, nodes []*fsm.CatalogNode, announced map[int32]*announce.Announcement) {
	v := s.View
	registered := make(map[int32]*fsm.CatalogNode, len(nodes))
	for _, n := range nodes {
		registered[n.ID] = n
	}

	if !pb.started {
		v.Starting = whyStarting(s, registered[pb.cfg.Self] != nil)
		pb.started = v.Starting == ""
	}

	// An initial member is a voter from the first Raft configuration on, but is in the catalog only after it has registered.
	for _, s := range pb.node.Catalog().Servers() {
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
func whyStarting(s *Published, registered bool) string {
	switch {
	case s.AwaitsLevel:
		return fmt.Sprintf("the cluster has not reached feature level %d yet", fsm.MinServingLevel)
	case !s.View.CatalogReady:
		return "it has not caught up with the catalog's leader yet"
	case !registered:
		return "it is not registered in the catalog yet"
	}
	return ""
}
