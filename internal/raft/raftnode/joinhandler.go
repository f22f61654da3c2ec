package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// registerTimeout bounds one attempt of a node to register itself.
const registerTimeout = 5 * time.Second

// errChangeInProgress tells a node to wait for another membership change. The node is not listed as a rejected peer.
var errChangeInProgress = errors.New("this one is let in after that")

var joinCall = peercall.NewMethod[joinRequest, joinResponse](transport.MethodJoin, "a join request")

// handleJoin serves joinCall, which rejected peers may call too.
func (n *Node) handleJoin(ctx context.Context, from transport.Hello, req joinRequest) (joinResponse, error) {
	response := joinResponse{Incarnation: n.cfg.Self.Incarnation, Peers: n.bootstrapNodes(), Witness: n.cfg.Self.Witness}
	req.Enter = req.Enter || req.EnterAsWitness
	if !n.Member() {
		return n.respondBeforeMembership(from, response)
	}

	response.Member = true
	response.Recovery = n.identity.Load().Recovery
	response.Catalog = n.catalogVersion()
	response.HasMajority = n.hasMajority()
	response.Cluster = n.summaryFor(from.NodeID, req.Compares && (req.Cluster.Seed == 0 || req.Cluster.Seed != n.seed()))
	if n.seedDiffers(from.NodeID, from.Incarnation, req.Cluster) {
		response.Refused = true
		response.setProblem(n.noteOtherCluster(from.NodeID, from.Incarnation, req.Cluster.Holds))
		return response, nil
	}

	n.noteBootstrapPeer(from, req)
	n.noteNewerMember(from, req)
	req.Enter = req.Enter && from.Recovery <= response.Recovery && n.checkCluster(from.NodeID, from.Incarnation) == nil
	err := n.checkIdentity(from.NodeID, from.Incarnation)
	if errors.Is(err, errNotRegistered) && req.Enter {
		err = n.registerPeer(ctx, from, req)
	} else if err == nil && req.Enter {
		n.updateAddress(ctx, from, req.Node)
	}
	if errors.Is(err, errChangeInProgress) {
		n.rejectedPeers.note(from.NodeID, nil)
	} else if !req.Compares {
		n.rejectedPeers.note(from.NodeID, err)
	}
	if err != nil {
		response.setProblem(finding.ReasonFrom(err))
		response.KnowsOther = errors.Is(err, errOtherRegistered)
		response.KnowsNone = errors.Is(err, errNotRegistered)
		response.Refused = !response.KnowsNone
		return response, nil
	}

	response.Server = n.serverIDOf(from.NodeID, from.Incarnation)
	if response.Server == "" {
		response.setProblem(notVoting("the node is registered, but this member has not applied the registration yet: its next response will admit the node"))
		return response, nil
	}
	response.Admitted = true
	response.Former = n.identity.Load().Former
	response.Catalog, response.Known = n.knownIncarnations()
	response.Addresses = n.advertisedAddresses(response.Known)
	if response.Catalog == 0 {
		response.FirstConfiguration = n.initialAddresses()
	}
	return response, nil
}

// respondBeforeMembership completes the response of a node that is no member yet, with its objection to forming a new cluster.
func (n *Node) respondBeforeMembership(from transport.Hello, response joinResponse) (joinResponse, error) {
	s, err := n.bootstrap.observe(from.NodeID, from.Incarnation)
	if err != nil {
		return joinResponse{}, err
	}

	own := n.bootstrap.objection.Load()
	response.Changed = s.changed
	response.Unsure = own == nil && (n.cfg.Broker != nil || n.cfg.Bootstrap.AllPeers)
	if own != nil {
		why := cmp.Or(own.broker, own.peerDown)
		response.Objection = why.Text
		response.ObjectionKind = why.Kind
		response.Waits = own.broker.Text == "" && own.peerDown.Text != ""
	}
	return response, nil
}

// serverIDOf returns an admitted node's Raft server id, or "" if this node has not applied its registration yet.
func (n *Node) serverIDOf(id int32, incarnation string) string {
	if c := n.catalogNode(id); c != nil {
		if c.Incarnation != incarnation {
			return ""
		}
		return c.RaftServer()
	}
	initialMember := string(transport.ServerID(id))
	if s, ok := serverOf(n.Catalog().Servers(), id); ok && s.ID == initialMember {
		return initialMember
	}
	return ""
}

// registerPeer registers a node that the cluster does not know. This node need not lead
// the catalog: the new node may be unable to reach the leader.
func (n *Node) registerPeer(ctx context.Context, from transport.Hello, req joinRequest) error {
	node := req.Node
	if node.ID != from.NodeID || node.Incarnation != from.Incarnation {
		return errors.New("a node can only register itself")
	}
	if err := n.mayRegister(&node, req.Served); err != nil {
		return err
	}
	r, err := n.submitRegistration(ctx, node)
	switch {
	case err != nil:
		return fmt.Errorf("register node %d: %w: %w", node.ID, errNotRegistered, err)
	case r.Verdict == fsm.Rejected:
		return errors.New(r.Message)
	}
	n.log.Info("node joined the cluster", "node", node.ID, "incarnation", node.Incarnation)
	return nil
}

// updateAddress registers the new address of a member that moved. The member cannot do that itself: peers dial its old
// address, so it hears from no leader.
func (n *Node) updateAddress(ctx context.Context, from transport.Hello, node fsm.CatalogNode) {
	c := n.catalogNode(node.ID)
	if node.ID != from.NodeID || node.Incarnation != from.Incarnation || c == nil || c.Raft == node.Raft {
		return
	}
	if _, err := n.submitRegistration(ctx, node); err != nil {
		n.log.Debug("cannot register a node's new address yet", "node", node.ID, "error", err) // the member retries
		return
	}
	n.log.Info("node has a new address", "node", node.ID, "old", c.Raft, "new", node.Raft)
}

// mayRegister returns why a node must not register in the catalog. Only initial members and nodes that an operator has added may
// register. A replacement needs an empty data_dir, because a data_dir that a member has used (served) belongs to the removed node.
func (n *Node) mayRegister(node *fsm.CatalogNode, served bool) error {
	id := node.ID
	version, nodes := n.catalogNodes()
	if version < n.identity.Load().Catalog {
		return fmt.Errorf("this node's catalog has not caught up yet: %w", errNotRegistered)
	}
	why := ""
	n.Catalog().Read(func(g *fsm.Group) { why = g.Catalog.RoleRefusal(node) })
	c := nodes[id]
	switch { // the catalog would refuse it, too
	case why != "" && c != nil && c.State != fsm.NodeAwaited:
		return finding.Mark(finding.WrongDataDir, errors.New(why)) // the role is fixed, so this is not the member's data_dir
	case why != "":
		return errors.New(why)
	}
	if c == nil {
		if _, initialMember := serverOf(n.Catalog().Servers(), id); initialMember {
			return nil
		}
		role := ""
		if node.Witness {
			role = " --witness"
		}
		return fmt.Errorf("no operator added node %d"+advice.Next+"run lockstep members add %d%s --address HOST:PORT", id, id, role)
	}
	if c.State != fsm.NodeAwaited {
		return nil
	}
	if served {
		return fmt.Errorf("node %d must join with an empty data_dir, but this one belonged to a member"+advice.Next+
			"stop the node; keep that data_dir, but move it aside, and any broker's data too; then start the node with raft.join: true", id)
	}
	var other *fsm.CatalogNode
	n.Catalog().Read(func(g *fsm.Group) { other = g.Catalog.JoinsAfter(id) })
	if other != nil {
		// The catalog would reject it too, but each rejection would add an entry to the log.
		return fmt.Errorf("node %d is %s: %w", other.ID, other.State, errChangeInProgress)
	}
	return nil
}

// register retries until the catalog has this node's incarnation and address. If the node's address has changed, no leader can reach
// it, so it also asks its peers to register it.
func (n *Node) register(ctx context.Context) {
	for ctx.Err() == nil {
		try, cancel := context.WithTimeout(ctx, registerTimeout)
		r, err := n.submitRegistration(try, n.cfg.Self)
		cancel()
		switch {
		case err == nil && r.Verdict == fsm.Rejected:
			n.fail(fmt.Errorf("the catalog refuses this node: %s", r.Message))
			return
		case err == nil:
			return
		}
		n.log.Debug("cannot register yet", "error", err)
		n.noteIntroductions(n.askAll(ctx, true))
		watch.Pause(ctx, joinPause)
	}
}
