package raftnode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"lockstep/transport"
)

// founders returns the nodes that bootstrap the cluster, by ascending id.
func (n *Node) founders() []int32 {
	if len(n.cfg.Founders) == 0 {
		return slices.Sorted(maps.Keys(n.cfg.Peers))
	}
	return slices.Sorted(slices.Values(n.cfg.Founders))
}

// onlyJoins returns the setting that keeps this node from founding a cluster, empty if none does.
func (n *Node) onlyJoins() string {
	switch {
	case n.cfg.Join:
		return "with raft.join"
	case !slices.Contains(n.founders(), n.cfg.NodeID):
		return fmt.Sprintf("with raft.founders %v", n.founders())
	}
	return ""
}

// brokerObjection asks the broker whether bootstrapping is safe, and caches the result for the peers. If all nodes have lost
// their data_dir, only the brokers know that there was a cluster.
func (n *Node) brokerObjection(ctx context.Context, silent int) (why string, err error) {
	if n.cfg.Broker == nil {
		return "", nil
	}
	if why, err = n.cfg.Broker.Objection(ctx, silent > 0); err == nil {
		n.founding.objection.Store(&why)
	}
	return why, err
}

// outsider reports whether a node is in raft.peers, but is neither a founder nor added yet. The cluster ignores it.
func (n *Node) outsider(id int32) bool {
	own := n.identity.Load()
	if len(n.cfg.Founders) == 0 || own == nil || !own.Member || id == n.cfg.NodeID {
		return false
	}
	return n.cfg.Peers[id] != "" && !slices.Contains(n.cfg.Founders, id) && own.Known[id] == "" && own.Peers[id] == ""
}

// isRefusal reports whether a call failed because one side rejected the other's handshake. That node may be a
// member of a cluster.
func isRefusal(err error) bool {
	var refused *transport.RefusedError
	var untrusted *tls.CertificateVerificationError
	var alert *net.OpError
	return errors.As(err, &refused) || errors.As(err, &untrusted) || errors.As(err, &alert) && alert.Op == "remote error"
}

// obstacle is why a peer keeps this node from founding a cluster.
type obstacle struct {
	why     string
	passing bool // cleared when the peer stops responding
}

// noteOutcome records the outcome of a join request. A peer that rejected the handshake, objected or was a member blocks
// bootstrapping until it responds that it has no state. Silence does not clear that: the peer may only be restarting.
func (n *Node) noteOutcome(id int32, a joinResponse, err error) {
	f := &n.founding
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.obstacles == nil {
		f.obstacles = make(map[int32]obstacle)
	}
	var busy *transport.RemoteError
	switch {
	case err == nil && a.Member:
		f.obstacles[id] = obstacle{why: fmt.Sprintf("node %d is a member of a cluster, and no longer responds: start it again; this node does not found another cluster", id)}
	case err == nil && a.Objection != "":
		f.obstacles[id] = obstacle{why: fmt.Sprintf("node %d says: %s", id, a.Objection)}
	case isRefusal(err):
		if refused := (*transport.RefusedError)(nil); errors.As(err, &refused) {
			err = refused
		}
		f.obstacles[id] = obstacle{why: fmt.Sprintf("%v; node %d may belong to a cluster already, so none is founded until it accepts this node: "+
			"to join its cluster, run `lockstep members add %d --address %s` there; otherwise correct the settings that differ", err, id, n.cfg.NodeID, n.cfg.Peers[n.cfg.NodeID])}
	case errors.As(err, &busy):
		f.obstacles[id] = obstacle{why: busy.Error(), passing: true}
	case err == nil, f.obstacles[id].passing:
		delete(f.obstacles, id)
	}
}

// firstObstacle returns why a peer keeps this node from founding a cluster, empty if none does.
func (f *founding) firstObstacle() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.obstacles) == 0 {
		return ""
	}
	return f.obstacles[slices.Min(slices.Collect(maps.Keys(f.obstacles)))].why
}
