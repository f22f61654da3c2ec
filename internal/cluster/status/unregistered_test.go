package status

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

func TestCatalogThatIsBehindBlamesNoOtherNode(t *testing.T) {
	announced := map[int32]*announce.Announcement{1: {}, 2: {}, 3: {}}
	for name, c := range map[string]struct {
		registered map[int32]*fsm.CatalogNode
		current    bool
		blamed     []int32
	}{
		"the asked node has just restarted": {nil, false, []int32{1}},
		"it has read only its own entry":    {map[int32]*fsm.CatalogNode{1: {}}, false, []int32{1}},
		"it has read every node's entry":    {map[int32]*fsm.CatalogNode{1: {}, 2: {}, 3: {}}, false, nil},
		"node 3 has not registered":         {map[int32]*fsm.CatalogNode{1: {}, 2: {}}, true, []int32{3}},
	} {
		r := Reporter{self: 1}
		s := threeWellNodes()
		for i := range s.Nodes {
			r.addUnregistered(&s.Nodes[i], announced, c.registered, c.current)
		}
		if got := s.nodesWhere(func(n *Node) bool { return n.Problem != "" }); !slices.Equal(got, c.blamed) {
			t.Errorf("%s: the nodes %v have a problem, want %v", name, got, c.blamed)
		}
	}
}
