package raftnode

import (
	"maps"
	"math"

	"lockstep/internal/sys/mutant"
	"lockstep/transport"
)

// A node learns of the other members from the catalog, but it may need an unknown member to get that catalog: as its leader, or for
// a majority. So in the following cases it takes a peer's word for an incarnation, until the catalog overrules it.
//
// A founder knows only the founders that it saw while bootstrapping. Until it has a catalog, it accepts the incarnations that a
// known member reports. If that member is lost, it also accepts a founder that has seen the same incarnations as itself.
//
// A node that was away does not know the members that have joined since. While it has no leader that it knows, it accepts a caller
// that claims a newer catalog, and that has this node's incarnation in it. Only the caller's certificate is proof of anything, so
// a node that can get the catalog from a known leader accepts no such claim.

// newerMember is what a member that joined in this node's absence has said of itself.
type newerMember struct {
	incarnation string
	catalog     uint64 // the version that it knows
}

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

// noteCofounder accepts a member that is one of the founders, if this node knows no incarnation of it. Any two majorities of the
// founders have a node in common. If both have seen the same incarnation of that node, they have founded the same cluster.
func (n *Node) noteCofounder(from transport.Hello, req joinRequest) {
	own, id := n.identity.Load(), from.NodeID
	s, _ := serverOf(n.Catalog().Servers(), id)
	if !req.Served || from.Recovery != own.Recovery || s.ID != string(transport.ServerID(id)) || n.HasMet(id) {
		return
	}

	common := 0
	for node, theirs := range req.Known {
		if ours, known := n.knownIncarnation(node); known && ours != theirs {
			return
		} else if known {
			common++
		}
	}

	f := &n.founding
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cofounders == nil {
		f.cofounders = make(map[int32]string)
	}
	if common > 0 {
		f.cofounders[id] = from.Incarnation
	}
}

// introduction returns the incarnation that a founder has shown for itself, or else that a member has reported for a node.
func (f *founding) introduction(id int32, hasCatalog bool) (incarnation string, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if incarnation, ok = f.cofounders[id]; ok || hasCatalog {
		return incarnation, ok
	}
	incarnation, ok = f.introduced[id]
	return incarnation, ok
}

// needsIntroductions reports whether the catalog's group has no leader, or one that this node knows only by its introduction.
func (n *Node) needsIntroductions() bool {
	leader := n.Catalog().Leader.Get()
	n.founding.mu.Lock()
	defer n.founding.mu.Unlock()
	_, introduced := n.founding.newer[leader]
	return leader == 0 || introduced
}

// mayKnowNewerMembers reports whether a peer's catalog is newer than this node's, with no recovery in between, and this node
// cannot get it otherwise.
func (n *Node) mayKnowNewerMembers(peer transport.Hello, catalog uint64) bool {
	return catalog > n.catalogVersion() && peer.Recovery == n.identity.Load().Recovery && n.needsIntroductions() && !mutant.On(mutant.RefuseNewMember)
}

// noteNewerMember is called for each join request. Every member sends one to every other member when it compares their clusters.
func (n *Node) noteNewerMember(from transport.Hello, req joinRequest) {
	own, id := n.identity.Load(), from.NodeID
	if req.Cluster.Knows != n.Incarnation() || !n.mayKnowNewerMembers(from, req.Cluster.Catalog) || own.wasRemoved(id, from.Incarnation) {
		return
	}

	// As for the catalog, an address in raft.peers holds until the member advertises another one than before.
	known, _ := n.knownIncarnation(id)
	moved := n.Address(id) == "" || own.Peers[id] != "" && own.Peers[id] != req.Node.Raft
	if known == from.Incarnation && !moved {
		return
	}

	old, noted := n.founding.noteNewer(id, newerMember{from.Incarnation, req.Cluster.Catalog})
	if noted && moved {
		n.transport.SetPeer(id, req.Node.Raft)
	}
	if noted && old.incarnation != from.Incarnation {
		n.log.Info("a member has joined or moved while this node was away", "node", id, "incarnation", from.Incarnation, "address", req.Node.Raft)
	}
}

// endIntroductions lets the catalog decide again about each member whose version it has reached, and about all if it has a known
// leader.
func (n *Node) endIntroductions() {
	reached := n.catalogVersion()
	if !n.needsIntroductions() {
		reached = math.MaxUint64
	}

	for id, m := range n.founding.takeNewer(reached) {
		if address := n.Address(id); address != "" {
			n.transport.SetPeer(id, address)
		}
		if n.checkIdentity(id, m.incarnation) != nil {
			n.transport.DropPeer(id)
		}
	}
}

// takeNewer removes and returns the introductions up to a version of the catalog.
func (f *founding) takeNewer(version uint64) map[int32]newerMember {
	f.mu.Lock()
	defer f.mu.Unlock()

	taken := maps.Clone(f.newer)
	maps.DeleteFunc(taken, func(_ int32, m newerMember) bool { return m.catalog > version })
	maps.DeleteFunc(f.newer, func(_ int32, m newerMember) bool { return m.catalog <= version })
	return taken
}

// noteNewer keeps, of two incarnations of a node, the one with the newer catalog.
func (f *founding) noteNewer(id int32, m newerMember) (old newerMember, noted bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if old = f.newer[id]; old.catalog > m.catalog {
		return old, false
	}
	if f.newer == nil {
		f.newer = make(map[int32]newerMember)
	}
	f.newer[id] = m
	return old, true
}

// isNewerMember reports whether an incarnation has introduced itself with a catalog that this node has not reached yet.
func (n *Node) isNewerMember(id int32, incarnation string) bool {
	n.founding.mu.Lock()
	m := n.founding.newer[id]
	n.founding.mu.Unlock()
	return m.incarnation == incarnation && m.catalog > n.catalogVersion()
}
