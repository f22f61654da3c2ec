package raftnode

import "maps"

// A founder knows only the founders that it saw while bootstrapping, and learns of the others from the catalog. If it never saw
// the catalog's leader, it would reject that leader's Raft streams forever. So until it has a catalog, it accepts the
// incarnations that a known member reports.

// noteIntroductions notes the incarnations that known members name in their responses.
func (n *Node) noteIntroductions(responses map[int32]joinResponse) {
	own, f := n.identity.Load(), &n.founding
	f.mu.Lock()
	defer f.mu.Unlock()
	for from, a := range responses {
		if !a.Admitted || a.Incarnation == "" || own.Known[from] != a.Incarnation {
			continue
		}
		if f.introduced == nil {
			f.introduced = make(map[int32]string)
		}
		maps.Copy(f.introduced, a.Known)
	}
}

// introduction returns the incarnation that a member reported for a node.
func (f *founding) introduction(id int32) (incarnation string, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	incarnation, ok = f.introduced[id]
	return incarnation, ok
}
