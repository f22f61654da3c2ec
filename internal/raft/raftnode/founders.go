package raftnode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// bootstrapNodes returns the nodes that may bootstrap the cluster (raft.founders, or else all of raft.peers), by ascending id.
func (n *Node) bootstrapNodes() []int32 {
	if len(n.cfg.Bootstrap.Founders) == 0 {
		return slices.Sorted(maps.Keys(n.cfg.Peers))
	}
	return slices.Sorted(slices.Values(n.cfg.Bootstrap.Founders))
}

// firstConfiguration returns the initial Raft configuration for the bootstrap nodes with these addresses.
func firstConfiguration(addresses map[int32]string) *raft.Configuration {
	conf := new(raft.Configuration)
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		conf.Servers = append(conf.Servers, raft.Server{ID: transport.ServerID(id), Address: raft.ServerAddress(addresses[id])})
	}
	return conf
}

// initialAddresses returns the addresses in the initial Raft configuration, or nil if this node's log does not contain that entry.
func (n *Node) initialAddresses() map[int32]string {
	first := n.Catalog().storedEntry(bootstrapIndex)
	if first == nil || first.Type != raft.LogConfiguration {
		return nil
	}

	addresses := make(map[int32]string)
	for _, s := range raft.DecodeConfiguration(first.Data).Servers {
		addresses[transport.NodeOf(s.ID)] = string(s.Address)
	}
	return addresses
}

// configurationFrom returns the initial configuration if this node is a bootstrap node that another one has admitted, and nil
// otherwise. A node without a configuration cannot start an election. If only one bootstrap node had the configuration, the cluster
// would depend on that node until the first entries were replicated.
func (n *Node) configurationFrom(admission joinResponse) *raft.Configuration {
	_, listed := admission.FirstConfiguration[n.cfg.NodeID]
	if !listed || admission.Server != string(transport.ServerID(n.cfg.NodeID)) {
		return nil
	}
	return firstConfiguration(admission.FirstConfiguration)
}

// joinOnlySetting names the setting that prevents this node from bootstrapping a cluster. It returns "" if there is none.
func (n *Node) joinOnlySetting() string {
	switch {
	case n.cfg.Join:
		return "with raft.join"
	case !slices.Contains(n.bootstrapNodes(), n.cfg.NodeID):
		return fmt.Sprintf("with raft.founders %v", n.bootstrapNodes())
	}
	return ""
}

// objection is why this node forbids a new cluster. Its peers obey it, whatever their settings and their build.
type objection struct {
	broker   finding.Reason // its broker shows that there was a cluster
	peerDown finding.Reason // a peer that may have state does not respond
}

// ownObjection checks the broker and the peers' responses, and stores the result so that handleJoin can report it to the peers. The
// broker is checked because, if all nodes have lost their data_dir, only the brokers show that a cluster existed. An error means
// that the broker cannot answer yet.
func (n *Node) ownObjection(ctx context.Context, responses map[int32]joinResponse) (own objection, err error) {
	unreachable := n.unreachablePeers(responses)
	if n.cfg.Broker != nil {
		why, err := n.cfg.Broker.Objection(ctx, len(unreachable) > 0)
		if err != nil {
			return objection{}, err
		}
		own.broker = finding.Because(finding.WrongDataDir, why)
	}

	if len(unreachable) > 0 && n.needsAllPeers() {
		own.peerDown = notVoting(fmt.Sprintf("waiting for node %d, which may have the state of a cluster: a new cluster needs a response from "+
			"every node of raft.peers and its broker (raft.bootstrap_quorum)"+advice.Next+
			"start every node of raft.peers and its broker; if one is lost for good, see %s", unreachable[0], whoMayStart))
	}
	n.bootstrap.objection.Store(&own)
	return own, nil
}

const whoMayStart = "docs/operating/members.md#who-may-start-a-cluster"

// unreachablePeers returns the peers that have not confirmed that they have no state, by ascending id. With AllPeers, this includes
// a peer that responds but has not checked its own broker yet.
func (n *Node) unreachablePeers(responses map[int32]joinResponse) []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.cfg.Peers)), func(id int32) bool {
		a, responded := responses[id]
		return id == n.cfg.NodeID || responded && (!a.Unsure || !n.cfg.Bootstrap.AllPeers)
	})
}

// needsAllPeers reports whether an unreachable peer prevents this node from bootstrapping a cluster. A node that only joins never
// objects for this reason, because a migration begins before all machines are running.
func (n *Node) needsAllPeers() bool {
	early := n.cfg.Bootstrap.MayStartEarly != nil && n.cfg.Bootstrap.MayStartEarly()
	return n.cfg.Bootstrap.AllPeers && !early && n.joinOnlySetting() == ""
}

// isPendingPeer reports whether a node is in raft.peers, but is not a bootstrap node and has not been added yet. The cluster ignores
// such a node.
func (n *Node) isPendingPeer(id int32) bool {
	own := n.identity.Load()
	if len(n.cfg.Bootstrap.Founders) == 0 || own == nil || !own.Member || id == n.cfg.NodeID {
		return false
	}
	return n.cfg.Peers[id] != "" && !slices.Contains(n.cfg.Bootstrap.Founders, id) && own.Known[id] == "" && own.Peers[id] == ""
}

// isAboutToStartAlone reports whether this node will bootstrap a cluster of one, and has no sign that its peers belong to a cluster.
// In a migration their machines do not have Lockstep yet, so their silence is no failure.
func (n *Node) isAboutToStartAlone() bool {
	if n.Member() || n.needsAllPeers() || n.cfg.Join || !slices.Equal(n.cfg.Bootstrap.Founders, []int32{n.cfg.NodeID}) {
		return false
	}
	own := n.bootstrap.objection.Load()
	return (own == nil || own.broker.Text == "") && n.bootstrap.firstBlocker(false).Text == ""
}

// isRefusal reports whether a call failed because one side rejected the other's handshake. That node may be a
// member of a cluster.
func isRefusal(err error) bool {
	var refused *transport.RefusedError
	var untrusted *tls.CertificateVerificationError
	var alert *net.OpError
	return errors.As(err, &refused) || errors.As(err, &untrusted) || errors.As(err, &alert) && alert.Op == "remote error"
}

// bootstrapBlocker is the reason why a peer prevents this node from bootstrapping a cluster.
type bootstrapBlocker struct {
	why       finding.Reason
	transient bool // cleared when the peer stops responding
	waits     bool // the peer objects only because it is waiting for a third node
}

// noteOutcome records the outcome of a join request. A peer that has rejected the handshake, objected or responded as a member
// blocks the bootstrap until it reports that it has no state. The block remains if the peer becomes unreachable, because the peer
// may only be restarting.
func (n *Node) noteOutcome(id int32, a joinResponse, err error) {
	f := &n.bootstrap
	f.mu.Lock()
	defer f.mu.Unlock()
	var busy *transport.RemoteError
	switch {
	case err == nil && a.Member:
		f.blockers[id] = bootstrapBlocker{why: notVoting(fmt.Sprintf("node %d is a member of a cluster, but no longer responds; this node will not bootstrap a second cluster"+
			advice.Next+"start node %[1]d again", id))}
	case err == nil && a.Objection != "":
		f.blockers[id] = bootstrapBlocker{why: finding.Because(a.ObjectionKind, a.Objection).After(fmt.Sprintf("node %d says: ", id)), waits: a.Waits}
	case isRefusal(err):
		if refused := (*transport.RefusedError)(nil); errors.As(err, &refused) {
			err = refused
		}
		f.blockers[id] = bootstrapBlocker{why: notVoting(fmt.Sprintf("%v; node %d may belong to a cluster already, so this node will not bootstrap a new one while it is refused"+advice.Next+
			"to join its cluster, run `lockstep members add %d --address %s` in that cluster; otherwise correct the settings that differ", err, id, n.cfg.NodeID, n.cfg.Peers[n.cfg.NodeID]))}
	case errors.As(err, &busy):
		f.blockers[id] = bootstrapBlocker{why: notVoting(busy.Error()), transient: true}
	case err == nil, f.blockers[id].transient:
		delete(f.blockers, id)
	}
}

// firstBlocker returns why a peer blocks the bootstrap, or the zero value if no peer does. If waits is set, it considers only peers
// that are themselves waiting for another node, and otherwise only the remaining peers, whose reasons are closer to the cause.
func (f *bootstrapState) firstBlocker(waits bool) finding.Reason {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(f.blockers)) {
		if o := f.blockers[id]; o.waits == waits {
			return o.why
		}
	}
	return finding.Reason{}
}
