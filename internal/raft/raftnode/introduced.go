package raftnode

import "maps"

// A founder knows the founders that it saw, and learns of the others from the catalog. If it did not
// see the catalog's leader, it would refuse that one's streams for ever. So until it has a catalog, it
// takes the word of a member that it knows.

// noteIntroductions notes the incarnations that known members name in their answers.
func (n *Node) noteIntroductions(answers map[int32]joinAnswer) {
	own, f := n.identity.Load(), &n.founding
	f.mu.Lock()
	defer f.mu.Unlock()
	for from, a := range answers {
		if !a.Admitted || a.Incarnation == "" || own.Known[from] != a.Incarnation {
			continue
		}
		if f.introduced == nil {
			f.introduced = make(map[int32]string)
		}
		maps.Copy(f.introduced, a.Known)
	}
}

// introduction returns the incarnation of a node as it was introduced.
func (f *founding) introduction(id int32) (incarnation string, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	incarnation, ok = f.introduced[id]
	return incarnation, ok
}
