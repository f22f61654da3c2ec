package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
)

// NodeState is a step in a node's life in the cluster.
type NodeState string

// An operator adds a node: it is awaited until it registers, joining until it is a voter in every Raft group, then a member. An
// operator removes it: it is leaving until no group has it, then gone. If the removal is cancelled, the node is joining again.
// Founders start as members.
const (
	NodeMember  NodeState = ""
	NodeAwaited NodeState = "awaited"
	NodeJoining NodeState = "joining"
	NodeLeaving NodeState = "leaving"
	NodeGone    NodeState = "gone"
)

// incarnationInServerID is how many characters of the incarnation go into a Raft server id.
const incarnationInServerID = 16

// RaftServer returns the node's id in the Raft groups' configurations: a founder's decimal
// id, and for a later node also a part of its incarnation.
//
// A node that catches up reads old configurations, which may name an earlier incarnation
// under the same node id. With the same server id, a replaced founder could find itself the
// only voter and elect itself.
func (n *CatalogNode) RaftServer() string {
	id := strconv.Itoa(int(n.ID))
	if !n.JoinedLater {
		return id
	}
	return id + "." + n.Incarnation[:min(incarnationInServerID, len(n.Incarnation))]
}

// BelongsInGroups says whether the groups' configurations shall contain the node.
func (n *CatalogNode) BelongsInGroups() bool { return n.State == NodeMember || n.State == NodeJoining }

// Returns reports whether the node is about to take the place of a member: it replaces one, or a founder's removal was cancelled.
func (n *CatalogNode) Returns() bool {
	replaces := n.PreviousIncarnation != "" && !n.Additional
	switch n.State {
	case NodeAwaited:
		return replaces
	case NodeJoining:
		return replaces || !n.JoinedLater
	default:
		return false
	}
}

// AddNode adds a node: the next new incarnation with that id may join.
type AddNode struct {
	ID   int32  `json:"id"`
	Raft string `json:"raft"` // host:port of its internode port
	// Witness says that the new node is a voter without a broker. It needs feature level WitnessLevel.
	Witness bool `json:"witness,omitempty"`
}

// RemoveNode removes a node from all groups. With Replace, a new incarnation of it is
// awaited afterwards.
type RemoveNode struct {
	ID      int32 `json:"id"`
	Replace bool  `json:"again,omitempty"`
}

// KeepNode cancels the removal of a node that has not left yet. StateIndex is the index of
// the removal.
type KeepNode struct {
	ID         int32  `json:"id"`
	StateIndex uint64 `json:"since"`
}

// NodeLeft records that no group has a leaving node any longer. StateIndex is the index of
// the removal: a late report about an earlier removal changes nothing.
type NodeLeft struct {
	ID         int32  `json:"id"`
	StateIndex uint64 `json:"since"`
}

// NodeJoined records that a joining node is a voter in every group.
type NodeJoined struct {
	ID         int32  `json:"id"`
	StateIndex uint64 `json:"since"`
}

// applyMembers applies a command about a node, and reports whether the catalog has changed.
func (c *Catalog) applyMembers(index uint64, args any) (Result, bool) {
	switch a := args.(type) {
	case *RegisterNode:
		return c.registerNode(index, &a.Node)
	case *AddNode:
		return c.addNode(index, a)
	case *RemoveNode:
		return c.removeNode(index, a)
	case *NodeLeft:
		return c.nodeLeft(index, a)
	case *NodeJoined:
		return c.nodeJoined(index, a)
	case *KeepNode:
		return c.keepNode(index, a)
	case *ExcuseNode:
		return c.excuseNode(index, a)
	case *EndExcuse:
		return Result{}, c.endExcuse(a)
	case *DrainNode:
		return c.drainNode(a)
	}
	return Result{}, true
}

// changingNode returns a node other than id that is joining or leaving. Only one node may
// change at a time, except for the two that join a single member: see joinpair.go.
func (c *Catalog) changingNode(id int32) *CatalogNode {
	var found *CatalogNode
	for _, n := range c.Nodes {
		changing := n.State == NodeJoining || n.State == NodeLeaving
		if n.ID != id && changing && (found == nil || n.ID < found.ID) {
			found = n
		}
	}
	return found
}

func (c *Catalog) setNode(n CatalogNode) {
	c.Nodes = maps.Clone(c.Nodes) // readers may have the old map
	c.Nodes[n.ID] = &n
}

func (c *Catalog) setState(n CatalogNode, state NodeState, replace bool, index uint64) {
	n.State = state
	n.Replace = replace
	n.StateIndex = index
	c.setNode(n)
}

func (c *Catalog) addNode(index uint64, a *AddNode) (Result, bool) {
	if a.ID < 1 || a.Raft == "" {
		return rejected(kerr.InvalidRequest.Code, "a node needs an id from 1 up and the host:port of its internode port"), false
	}
	old := c.Nodes[a.ID]
	switch {
	case old == nil:
		old = &CatalogNode{ID: a.ID, State: NodeGone}
	case old.State == NodeAwaited && old.Raft == a.Raft && old.Witness == a.Witness:
		return Result{}, false
	case old.State == NodeLeaving:
		return rejected(kerr.InvalidRequest.Code, "node %d is leaving: wait until it is gone", a.ID), false
	case old.BelongsInGroups():
		return rejected(kerr.InvalidRequest.Code, "node %d is in the cluster already; to replace its machine or its disk, use members replace", a.ID), false
	}
	if why := c.witnessRefusal(a.ID); a.Witness && why != "" {
		return rejected(kerr.InvalidRequest.Code, "%s", why), false
	}
	additional := old.Additional || old.State == NodeGone && c.FeatureLevel >= RisingEpochsLevel
	c.setNode(CatalogNode{ID: a.ID, Raft: a.Raft, State: NodeAwaited, PreviousIncarnation: old.PreviousIncarnation, StateIndex: index,
		Witness: a.Witness, Additional: additional})
	return Result{}, true
}

func (c *Catalog) removeNode(index uint64, a *RemoveNode) (Result, bool) {
	n := c.Nodes[a.ID]
	if n == nil || n.State == NodeGone {
		return rejected(kerr.InvalidRequest.Code, "node %d is not in the cluster", a.ID), false
	}
	if n.State == NodeLeaving && n.Replace == a.Replace {
		return Result{}, false
	}
	if n.State == NodeAwaited {
		if a.Replace {
			return Result{}, false
		}
		gone := *n
		gone.Witness = false
		c.setState(gone, NodeGone, false, index)
		c.reassignSeats(index, a.ID)
		return Result{}, true
	}
	if other := c.changingNode(a.ID); other != nil && !c.joinTogether(n, other) {
		return rejected(kerr.InvalidRequest.Code, "node %d is %s: changes go one at a time", other.ID, other.State), false
	}
	if !c.hasOtherMember(a.ID, func(*CatalogNode) bool { return true }) {
		return rejected(kerr.InvalidRequest.Code, "node %d is the last member", a.ID), false
	}
	if !c.hasOtherMember(a.ID, func(o *CatalogNode) bool { return !o.Witness }) {
		return rejected(kerr.InvalidRequest.Code, "node %d has the last broker, and a witness keeps no history: add a node with a broker first", a.ID), false
	}
	c.setState(*n, NodeLeaving, a.Replace, index)
	if !a.Replace {
		c.reassignSeats(index, a.ID)
	}
	return Result{}, true
}

// keepNode cancels a node's removal. Some groups may have removed it already, so it is joining until it is a voter in
// all. Other nodes have replaced it in placements, so it gets only vacancies there.
func (c *Catalog) keepNode(index uint64, a *KeepNode) (Result, bool) {
	n := c.Nodes[a.ID]
	switch {
	case n != nil && n.BelongsInGroups():
		return Result{}, false
	case n == nil || n.State != NodeLeaving:
		return rejected(kerr.InvalidRequest.Code, "node %d is not leaving", a.ID), false
	case n.StateIndex != a.StateIndex:
		return rejected(kerr.InvalidRequest.Code, "node %d was removed by another command in the meantime: check lockstep members list", a.ID), false
	}
	c.setState(*n, NodeJoining, false, index)
	c.fillSeats(index, a.ID)
	return Result{}, true
}

func (c *Catalog) nodeLeft(index uint64, a *NodeLeft) (Result, bool) {
	n := c.Nodes[a.ID]
	if n == nil || n.State != NodeLeaving || n.StateIndex != a.StateIndex {
		return Result{}, false
	}
	c.endMembership(n, n.Replace, index)
	return Result{}, true
}

// endMembership removes the node's incarnation from the cluster. With replace, a new one is
// awaited. The witness may be replaced by a node of either role.
func (c *Catalog) endMembership(n *CatalogNode, replace bool, index uint64) {
	next := NodeGone
	if replace {
		next = NodeAwaited
	}
	seat := replace && n.Witness
	c.setNode(CatalogNode{ID: n.ID, Raft: n.Raft, State: next, PreviousIncarnation: n.Incarnation, StateIndex: index, Witness: seat, Replace: seat,
		Additional: replace && n.Additional})
	for topic, node := range c.Rebuilds {
		if node == n.ID {
			c.dropRebuild(topic)
		}
	}
}

func (c *Catalog) nodeJoined(index uint64, a *NodeJoined) (Result, bool) {
	n := c.Nodes[a.ID]
	if n == nil || n.State != NodeJoining || n.StateIndex != a.StateIndex {
		return Result{}, false
	}
	if c.FeatureLevel >= JoinPairLevel && c.countNodes(NodeLeaving) > 0 {
		return Result{}, false // the groups promote no joining node during a removal, so their reports prove nothing about it
	}
	joined := *n
	joined.Additional = false
	c.setState(joined, NodeMember, n.Replace, index)
	return Result{}, true
}

// registerNode adds a founder or an awaited node, or updates a node's addresses.
func (c *Catalog) registerNode(index uint64, a *CatalogNode) (Result, bool) {
	old := c.Nodes[a.ID]
	n := *a
	n.State = NodeMember
	n.JoinedLater = false
	n.PreviousIncarnation = ""
	n.Replace = false
	n.StateIndex = 0
	n.Excused = false
	n.ExcuseIndex = 0
	n.Drained = false
	n.Additional = old != nil && old.Additional
	if why := c.RoleRefusal(a); why != "" {
		return rejected(kerr.InvalidRequest.Code, "%s", why), false
	}
	switch {
	case old == nil:
		// A founder: it is in the Raft groups' first configuration.
	case old.State == NodeGone || old.State == NodeAwaited && old.PreviousIncarnation != "" && old.PreviousIncarnation == a.Incarnation:
		return rejected(kerr.InvalidRequest.Code, "%s", old.Refusal(a.Incarnation)), false
	case old.State == NodeAwaited:
		if other := c.JoinsAfter(a.ID); other != nil {
			return rejected(kerr.InvalidRequest.Code, "node %d is %s: this one is let in after that", other.ID, other.State), false
		}
		n.State = NodeJoining
		n.JoinedLater = true
		n.PreviousIncarnation = old.PreviousIncarnation
		n.StateIndex = index
	case old.Incarnation != a.Incarnation:
		return rejected(kerr.InvalidRequest.Code, "node %d is registered with incarnation %s", a.ID, old.Incarnation), false
	case old.Rack == n.Rack && old.Admin == n.Admin && old.Raft == n.Raft && maps.Equal(old.Listeners, n.Listeners):
		return Result{}, false
	default:
		n.State = old.State
		n.JoinedLater = old.JoinedLater
		n.PreviousIncarnation = old.PreviousIncarnation
		n.Replace = old.Replace
		n.StateIndex = old.StateIndex
		n.Excused = old.Excused
		n.ExcuseIndex = old.ExcuseIndex
		n.Drained = old.Drained
	}
	c.setNode(n)
	if n.State == NodeJoining {
		c.fillSeats(index, n.ID)
	}
	return Result{}, true
}

// Refusal says why an incarnation of the node may not join, and what to do. It returns "" if the
// incarnation may join. The step follows "; next: ", where lockstep status looks for it.
func (n *CatalogNode) Refusal(incarnation string) string {
	switch {
	case n.State == NodeGone && n.PreviousIncarnation != "" && n.PreviousIncarnation != incarnation:
		return fmt.Sprintf("node %d was removed from the cluster, and has another data_dir now; next: stop it, or let it in with lockstep members add %[1]d --address HOST:PORT", n.ID)
	case n.State == NodeGone:
		return fmt.Sprintf("node %d was removed from the cluster; next: stop it; to let it in again, move its data_dir and its broker's data aside, "+
			"run lockstep members add %[1]d --address HOST:PORT, and start it with raft.join: true", n.ID)
	case n.PreviousIncarnation != "" && n.PreviousIncarnation == incarnation:
		return fmt.Sprintf("node %d was removed or replaced, and the old node still runs with its data_dir; next: stop the old node; unless a new node %[1]d runs already, "+
			"keep that data_dir, but move it aside, and any broker's data too; then start the node with raft.join: true", n.ID)
	}
	return ""
}

// recoverMembers removes all nodes but the survivor, after the cluster lost its quorum. A
// survivor that was leaving stays.
func (c *Catalog) recoverMembers(index uint64, survivor int32) bool {
	changed := false
	if n := c.Nodes[survivor]; n != nil && n.State == NodeLeaving {
		c.setState(*n, NodeMember, false, index)
		changed = true
	}
	for id, n := range c.Nodes {
		switch {
		case id == survivor || n.State == NodeGone:
		case n.State != NodeAwaited:
			c.endMembership(n, false, index)
			changed = true
		case n.Returns() && c.FeatureLevel >= RisingEpochsLevel: // the cluster that it was to complete is gone
			awaited := *n
			awaited.Additional = true
			c.setNode(awaited)
			changed = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.Nodes)) {
		if id != survivor {
			c.reassignSeats(index, id)
		}
	}
	return changed
}
