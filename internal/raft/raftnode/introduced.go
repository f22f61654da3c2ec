package raftnode

import (
	"maps"
	"math"

	"lockstep/transport"
)

// A node learns of the other members from the catalog. But to receive the catalog, it may depend on a member that it does not know
// yet, either as the leader or to form a majority. In two cases the node therefore trusts the incarnation that a peer reports (an
// introduction), until the catalog confirms or overrules it.
//
// First, a bootstrap node knows only the peers that it saw during the bootstrap. Until it has a catalog, it accepts the incarnations
// that a known member reports. In case that member is lost, it also accepts another bootstrap node that has seen the same
// incarnations as it has.
//
// Second, a node that was down does not know the members that have joined in the meantime. While it has no known leader, it accepts
// a caller that claims to have a newer catalog that contains this node's incarnation. Only the caller's certificate supports this
// claim, so a node that can get the catalog from a known leader ignores it.

// newerMember is the introduction of a member that joined while this node was down.
type newerMember struct {
	incarnation string
	catalog     uint64 // the catalog version that the member knows
}

// noteIntroductions notes the incarnations that known members name in their responses.
func (n *Node) noteIntroductions(responses map[int32]joinResponse) {
	own := n.identity.Load()
	f := &n.bootstrap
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

// noteBootstrapPeer accepts a member that is a bootstrap node, if this node knows no incarnation of it. Any two majorities of the
// bootstrap nodes have a node in common. If the caller and this node have seen the same incarnation of that common node, they have
// bootstrapped the same cluster.
func (n *Node) noteBootstrapPeer(from transport.Hello, req joinRequest) {
	own := n.identity.Load()
	id := from.NodeID
	s, _ := serverOf(n.Catalog().Servers(), id)
	if !req.Served || from.Recovery != own.Recovery || s.ID != string(transport.ServerID(id)) || n.KnowsIncarnation(id) {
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

	f := &n.bootstrap
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bootstrapPeers == nil {
		f.bootstrapPeers = make(map[int32]string)
	}
	if common > 0 {
		f.bootstrapPeers[id] = from.Incarnation
	}
}

// introduction returns the incarnation that a bootstrap node has reported for itself. Otherwise, while this node has no catalog, it
// returns the incarnation that a known member has reported for the node.
func (f *bootstrapState) introduction(id int32, hasCatalog bool) (incarnation string, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if incarnation, ok = f.bootstrapPeers[id]; ok || hasCatalog {
		return incarnation, ok
	}
	incarnation, ok = f.introduced[id]
	return incarnation, ok
}

// needsIntroductions reports whether the catalog's group has no leader, or a leader that this node knows only from an introduction.
func (n *Node) needsIntroductions() bool {
	leader := n.Catalog().Leader.Get()
	n.bootstrap.mu.Lock()
	defer n.bootstrap.mu.Unlock()
	_, introduced := n.bootstrap.newer[leader]
	return leader == 0 || introduced
}

// mayKnowNewerMembers reports whether a peer has a newer catalog with the same recovery number, and this node has no known leader
// from which it could get that catalog.
func (n *Node) mayKnowNewerMembers(peer transport.Hello, catalog uint64) bool {
	return catalog > n.catalogVersion() && peer.Recovery == n.identity.Load().Recovery && n.needsIntroductions()
}

// noteNewerMember is called for each join request. Every member sends one to every other member when it compares their clusters.
func (n *Node) noteNewerMember(from transport.Hello, req joinRequest) {
	own := n.identity.Load()
	id := from.NodeID
	if req.Cluster.Knows != n.Incarnation() || !n.mayKnowNewerMembers(from, req.Cluster.Catalog) || own.wasRemoved(id, from.Incarnation) {
		return
	}

	// As in mergeCatalogNodes, the address in raft.peers stays in use until the member's advertised address changes.
	known, _ := n.knownIncarnation(id)
	moved := n.Address(id) == "" || own.Peers[id] != "" && own.Peers[id] != req.Node.Raft
	if known == from.Incarnation && !moved {
		return
	}

	old, noted := n.bootstrap.noteNewer(id, newerMember{from.Incarnation, req.Cluster.Catalog})
	if noted && moved {
		n.transport.SetPeer(id, req.Node.Raft)
	}
	if noted && old.incarnation != from.Incarnation {
		n.log.Info("a member has joined or moved while this node was away", "node", id, "incarnation", from.Incarnation, "address", req.Node.Raft)
	}
}

// endIntroductions discards the introductions whose catalog version this node has reached, or all of them if this node has a known
// leader. It disconnects the members that the catalog does not confirm.
func (n *Node) endIntroductions() {
	reached := n.catalogVersion()
	if !n.needsIntroductions() {
		reached = math.MaxUint64
	}

	for id, m := range n.bootstrap.takeNewer(reached) {
		if address := n.Address(id); address != "" {
			n.transport.SetPeer(id, address)
		}
		if n.checkIdentity(id, m.incarnation) != nil {
			n.transport.DropPeer(id)
		}
	}
}

// takeNewer removes and returns the introductions up to a version of the catalog.
func (f *bootstrapState) takeNewer(version uint64) map[int32]newerMember {
	f.mu.Lock()
	defer f.mu.Unlock()

	taken := maps.Clone(f.newer)
	maps.DeleteFunc(taken, func(_ int32, m newerMember) bool { return m.catalog > version })
	maps.DeleteFunc(f.newer, func(_ int32, m newerMember) bool { return m.catalog <= version })
	return taken
}

// noteNewer records an introduction, unless the node has already introduced itself with a newer catalog version.
func (f *bootstrapState) noteNewer(id int32, m newerMember) (old newerMember, noted bool) {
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
	n.bootstrap.mu.Lock()
	m := n.bootstrap.newer[id]
	n.bootstrap.mu.Unlock()
	return m.incarnation == incarnation && m.catalog > n.catalogVersion()
}
