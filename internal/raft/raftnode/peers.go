package raftnode

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// peerList holds the known nodes, this one included. It starts from raft.peers and identity.json, then follows the catalog.
//
// An address in raft.peers is used until the node's address in the catalog changes, because a node may advertise an address
// that this node cannot dial.
type peerList struct {
	mu        sync.Mutex                   // guards what follows
	addresses map[int32]string             // of Raft, by node id
	watched   map[int32]context.CancelFunc // ends the watch of a peer
	unlisted  []int32                      // members that are not in raft.peers; owned by followCatalog
}

// restore adds the addresses that the identity has, and returns all.
func (p *peerList) restore(id *identity) map[int32]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for peer, addr := range id.Peers {
		if listed, ok := p.addresses[peer]; !ok || id.Outdated[peer] == listed {
			p.addresses[peer] = addr
		}
	}
	return maps.Clone(p.addresses)
}

// Peers returns the ids of all known nodes, this one included, in ascending order. Any goroutine.
func (n *Node) Peers() []int32 {
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.peers.addresses)), n.isPendingPeer)
}

// Address returns a node's Raft address, empty if it is not known.
func (n *Node) Address(id int32) string {
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	return n.peers.addresses[id]
}

// advertisedAddresses returns the addresses of some nodes as the catalog has them, or else identity.json.
func (n *Node) advertisedAddresses(nodes map[int32]string) map[int32]string {
	addresses := make(map[int32]string)
	for id := range nodes {
		address := n.identity.Load().Peers[id]
		if c := n.catalogNode(id); c != nil {
			address = c.Raft
		}
		if address != "" {
			addresses[id] = address
		}
	}
	return addresses
}

func (n *Node) ownAddress() string { return n.Address(n.cfg.NodeID) }

// serverID is this node's id in the groups' configurations.
func (n *Node) serverID() raft.ServerID {
	if id := n.identity.Load().Server; id != "" {
		return raft.ServerID(id)
	}
	return transport.ServerID(n.cfg.NodeID)
}

// watchPeers begins to watch new peers and stops watching removed ones.
func (n *Node) watchPeers() {
	p := &n.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, stop := range p.watched {
		if _, ok := p.addresses[id]; !ok {
			stop()
			delete(p.watched, id)
		}
	}
	for id := range p.addresses {
		if _, ok := p.watched[id]; ok || id == n.cfg.NodeID {
			continue
		}
		ctx, cancel := context.WithCancel(n.life.ctx)
		p.watched[id] = cancel
		n.spawn(func() { n.watchPeer(ctx, id) })
	}
}

// followCatalog copies the catalog's nodes to identity.json, which is available at startup before the catalog is.
func (n *Node) followCatalog(ctx context.Context) {
	for range watch.Changes(ctx, n.Catalog().CatalogChanged().Changed) {
		if err := n.saveCatalogNodes(); err != nil {
			n.fail(err)
			return
		}
	}
}

// saveCatalogNodes takes the peers from the catalog and saves them in the identity.
func (n *Node) saveCatalogNodes() error {
	version, nodes := n.catalogNodes()
	old := n.identity.Load()
	if version < old.Catalog {
		return nil // after a restart the catalog is as old as the newest snapshot
	}
	next, moved := n.mergeCatalogNodes(old, nodes)
	next.Catalog = version
	next.KnownWitness = fsm.WitnessOf(nodes)
	for id, addr := range moved {
		n.transport.SetPeer(id, addr)
	}
	n.endIntroductions()
	n.dropRemovedPeers(old, nodes)
	n.warnOfUnlistedMembers(nodes)
	n.checkServerID(nodes[n.cfg.NodeID])
	n.watchPeers()
	if (old.Catalog > 0 || version == 0) && old.sameNodes(next) {
		return nil
	}
	return n.saveIdentity(next)
}

// mergeCatalogNodes returns the identity updated with the catalog's nodes, and the new addresses of peers that moved. Nodes
// missing from the catalog are kept, because the catalog may be stale.
func (n *Node) mergeCatalogNodes(old *identity, nodes map[int32]*fsm.CatalogNode) (next *identity, moved map[int32]string) {
	next = old.clone()
	moved = make(map[int32]string)
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	for id, c := range nodes {
		next.addRemoved(id, c.PreviousIncarnation)
		switch {
		case c.State == fsm.NodeGone:
			if id != n.cfg.NodeID {
				delete(n.peers.addresses, id) // the transport keeps the address, to tell the node why it is rejected
			}
			next.forget(id)
			continue
		case c.Raft == "":
			continue
		}
		next.Peers[id] = c.Raft
		if id == n.cfg.NodeID {
			continue
		}
		known := n.peers.addresses[id]
		announced := old.Peers[id]
		if known == "" || announced != "" && announced != c.Raft {
			if listed := n.cfg.Peers[id]; listed != "" && listed != c.Raft {
				next.Outdated[id] = listed
			}
			if known != c.Raft {
				moved[id] = c.Raft
			}
			n.peers.addresses[id] = c.Raft
		}
		if c.Incarnation == "" {
			delete(next.Known, id)
		} else {
			next.Known[id] = c.Incarnation
		}
	}
	return next, moved
}

// warnOfUnlistedMembers warns once about each set of members that are missing from raft.peers. A bootstrap waits only for the nodes
// in raft.peers, so a node that lists only itself would start a second cluster if it lost its data_dir.
func (n *Node) warnOfUnlistedMembers(nodes map[int32]*fsm.CatalogNode) {
	var unlisted []int32
	for id, c := range nodes {
		if _, listed := n.cfg.Peers[id]; !listed && c.State == fsm.NodeMember {
			unlisted = append(unlisted, id)
		}
	}
	slices.Sort(unlisted)
	if n.joinOnlySetting() != "" || slices.Equal(unlisted, n.peers.unlisted) {
		return
	}
	n.peers.unlisted = unlisted
	if len(unlisted) > 0 {
		n.log.Warn("raft.peers does not list all members", "members", fmt.Sprint(unlisted),
			"why", "if this node loses its data_dir, it could bootstrap a second cluster (split brain)",
			"next", "add the members to raft.peers, or set raft.join: true, before the next start")
	}
}

// checkServerID reports a problem if the catalog has this incarnation under another
// Raft server id. Such a node takes part in no election.
func (n *Node) checkServerID(c *fsm.CatalogNode) {
	why := ""
	if c != nil && c.Incarnation == n.Incarnation() && c.RaftServer() != string(n.serverID()) {
		why = fmt.Sprintf("this node calls itself %[1]s in the Raft groups, and the catalog calls it %[2]s: it cannot lead, and its votes and acknowledgements do not count"+advice.Next+
			"stop the node, run lockstep members replace %[3]d, and once that is accepted, move its data_dir and any broker's data aside, and start it with raft.join: true",
			n.serverID(), c.RaftServer(), c.ID)
	}
	n.setProblem(&n.problems.serverID, "this member cannot lead", finding.Because(finding.WrongDataDir, why))
}

// dropRemovedPeers closes the connections of removed incarnations, which were admitted before the removal.
func (n *Node) dropRemovedPeers(old *identity, nodes map[int32]*fsm.CatalogNode) {
	for id, c := range nodes {
		if id != n.cfg.NodeID && c.PreviousIncarnation != "" && old.Known[id] == c.PreviousIncarnation {
			n.transport.DropPeer(id)
		}
	}
}
