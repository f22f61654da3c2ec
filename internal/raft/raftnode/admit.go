package raftnode

import (
	"cmp"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

var errNotRegistered = errors.New("not registered yet")

// errOtherRegistered is part of the error that refuses an unknown incarnation.
var errOtherRegistered = finding.Mark(finding.WrongDataDir, errors.New("is registered: its data_dir is new"))

// Admit implements transport.Gate. It checks a peer's recovery number, its release and its incarnation.
func (n *Node) Admit(peer transport.Hello, raftStream bool) error {
	member := n.Member()
	// A member of another cluster may make calls whatever its recovery number is, so that both sides can detect the split brain.
	if member && peer.Recovery > n.identity.Load().Recovery && (raftStream || n.mayBeRecoveredMember(peer)) {
		if why := n.removalReason(peer.NodeID, peer.Incarnation); why != "" {
			return errors.New(why) // the removed node was recovered into a cluster of its own
		}
		return n.rejectedPeers.recovered.Refuse(peer.NodeID, peer.Recovery, n.identity.Load().Recovery)
	}
	if member && peer.HasMajority && peer.Recovery < n.identity.Load().Recovery && fsm.TopicSeed(peer.Seed) == n.seed() {
		n.rejectedPeers.recovered.NoteFormerCluster(peer.NodeID)
	}
	if err := n.checkRelease(peer); err != nil {
		n.rejectedPeers.note(peer.NodeID, err)
		return err
	}
	if !raftStream {
		return nil // rejected peers reach only handleJoin and the handlers of HandleNonMembers
	}
	if !member {
		return errors.New("this node is not a member yet")
	}
	err := cmp.Or(n.checkCluster(peer.NodeID, peer.Incarnation), n.rejectedPeers.fenceReason(peer.NodeID))
	if err == nil {
		err = n.checkRecovery(peer)
	}
	if err == nil {
		err = n.checkIdentity(peer.NodeID, peer.Incarnation)
	}
	n.rejectedPeers.note(peer.NodeID, err)
	return err
}

// checkRecovery rejects a node that missed a recovery of the cluster. It may hold records that the recovery discarded.
func (n *Node) checkRecovery(peer transport.Hello) error {
	if own := n.identity.Load().Recovery; peer.Recovery < own {
		return fmt.Errorf("node %d missed recovery %d of the cluster (its recovery number is %d)%s", peer.NodeID, own, peer.Recovery,
			advice.Next+advice.Rejoin(fmt.Sprintf("add %d --address HOST:PORT", peer.NodeID)))
	}
	return nil
}

// checkIdentity returns an error unless the cluster knows this incarnation of the node.
func (n *Node) checkIdentity(id int32, incarnation string) error {
	why := n.removalReason(id, incarnation)
	want, ok := n.knownIncarnation(id)
	switch {
	case why == "" && ok && want == incarnation:
		return nil
	case !n.identity.Load().wasRemoved(id, incarnation) && (n.inConfiguration(id, incarnation) || n.isNewerMember(id, incarnation)):
		return nil
	case why != "":
		return errors.New(why)
	case !ok:
		return fmt.Errorf("node %d is %w", id, errNotRegistered)
	}
	return fmt.Errorf("node %[1]d has incarnation %.8[2]s, but %.8[3]s %[4]w, belongs to another node, or predates its replacement"+advice.Next+
		"if its former data_dir is only unmounted, mount it and restart the node; if it is lost, and no other machine runs as node %[1]d, "+
		"stop the node, run lockstep members replace %[1]d, and once that is accepted, move its data_dir and any broker's data aside, "+
		"and start it with raft.join: true", id, incarnation, want, errOtherRegistered)
}

// inConfiguration reports whether an incarnation is in the newest configuration of the catalog's Raft group. This node may not
// have applied the peer's registration yet, and may need that same peer to replicate it.
func (n *Node) inConfiguration(id int32, incarnation string) bool {
	s, ok := serverOf(n.Catalog().Servers(), id)
	return ok && incarnation != "" && s.ID == (&fsm.CatalogNode{ID: id, Incarnation: incarnation, JoinedLater: true}).RaftServer()
}

// removalReason returns why an incarnation was removed from the cluster, or "".
func (n *Node) removalReason(id int32, incarnation string) string {
	if c := n.catalogNode(id); c != nil {
		if why := c.Refusal(incarnation); why != "" {
			return why
		}
	}
	if n.identity.Load().wasRemoved(id, incarnation) {
		return (&fsm.CatalogNode{ID: id, PreviousIncarnation: incarnation}).Refusal(incarnation)
	}
	return ""
}

// catalogNodes returns the local catalog's version and nodes. The caller must not change the nodes.
func (n *Node) catalogNodes() (version uint64, nodes map[int32]*fsm.CatalogNode) {
	n.Catalog().Read(func(s *fsm.Group) {
		version = s.Catalog.Version
		nodes = s.Catalog.Nodes
	})
	return version, nodes
}

// catalogNode returns a node of the catalog; nil if it is missing, or if identity.json reflects a newer catalog.
func (n *Node) catalogNode(id int32) *fsm.CatalogNode {
	version, nodes := n.catalogNodes()
	if version < n.identity.Load().Catalog {
		return nil
	}
	return nodes[id]
}

// catalogVersion returns the newest catalog version whose list of nodes this node knows, from the catalog or from identity.json.
func (n *Node) catalogVersion() uint64 {
	version, _ := n.catalogNodes()
	return max(version, n.identity.Load().Catalog)
}

// knownIncarnation returns a node's registered incarnation: from the catalog, else from identity.json.
func (n *Node) knownIncarnation(id int32) (string, bool) {
	if c := n.catalogNode(id); c != nil {
		return c.Incarnation, c.Incarnation != ""
	}
	own := n.identity.Load()
	if id == n.cfg.NodeID {
		return own.Incarnation, true
	}
	if incarnation, ok := own.Known[id]; ok {
		return incarnation, true
	}
	return n.bootstrap.introduction(id, own.Catalog > 0)
}

// KnowsIncarnation reports whether a node took part in bootstrapping the cluster, or has registered since.
func (n *Node) KnowsIncarnation(id int32) bool {
	_, ok := n.knownIncarnation(id)
	return ok
}

// knownIncarnations returns the known incarnations of all nodes, and the version of the
// catalog that they are from.
func (n *Node) knownIncarnations() (version uint64, known map[int32]string) {
	for {
		version = n.catalogVersion()
		known = make(map[int32]string)
		for _, id := range n.Peers() {
			if incarnation, ok := n.knownIncarnation(id); ok {
				known[id] = incarnation
			}
		}
		if n.catalogVersion() == version {
			return version, known
		}
	}
}
