package fsm

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A witness is a voter without a broker. In a cluster that has one, the Raft logs retain every entry until each broker has it on
// disk. An excused node is exempt: the logs are trimmed without waiting for its broker.

// WitnessLevel is the feature level from which the catalog has a witness and excused nodes.
const WitnessLevel = 8

// ExcuseNode lets the Raft logs be trimmed without waiting for a node's broker.
type ExcuseNode struct {
	ID int32 `json:"id"`
}

// EndExcuse clears Excused once the node's broker has caught up. ExcuseIndex must match the node's, so that a delayed command
// from an earlier outage is ignored.
type EndExcuse struct {
	ID          int32  `json:"id"`
	ExcuseIndex uint64 `json:"since"`
}

// WitnessOf returns the id of the witness among nodes, 0 if there is none or it has not registered yet.
func WitnessOf(nodes map[int32]*CatalogNode) int32 {
	for id, n := range nodes { // there is one at most
		if n.Witness && n.State != NodeAwaited {
			return id
		}
	}
	return 0
}

// Witness returns the cluster's witness, 0 if there is none.
func (c *Catalog) Witness() int32 { return WitnessOf(c.Nodes) }

// witnessSeat returns the node that is the witness or is awaited as one, nil if there is none.
func (c *Catalog) witnessSeat() *CatalogNode {
	for _, n := range c.Nodes { // there is one at most
		if n.Witness {
			return n
		}
	}
	return nil
}

// witnessRefusal says why a node cannot become the witness, "" if it can.
func (c *Catalog) witnessRefusal(id int32) string {
	switch other := c.witnessSeat(); {
	case c.FeatureLevel < WitnessLevel:
		return fmt.Sprintf("a witness needs feature level %d, and the cluster has %d: upgrade every node, and have all of them up once", WitnessLevel, c.FeatureLevel)
	case other != nil && other.ID != id:
		return fmt.Sprintf("node %[1]d is the witness, and a cluster has one at most: run lockstep members remove %[1]d first", other.ID)
	case len(c.Placements) > 0:
		return "lockstep rebalance has placed Raft groups on some of the nodes, and a witness holds every group: add a node with a broker instead"
	}
	return ""
}

// RoleRefusal says why a node cannot register in its role, and what to do. It returns "" if it can.
func (c *Catalog) RoleRefusal(n *CatalogNode) string {
	switch old := c.Nodes[n.ID]; {
	case old == nil && n.Witness: // a founder
		return c.witnessRefusal(n.ID)
	case old == nil, old.Witness == n.Witness, old.State == NodeGone:
		return ""
	case old.State != NodeAwaited:
		return fmt.Sprintf("node %[1]d is registered with node.witness: %[2]t, and its role is fixed; next: correct node.witness and data_dir; to change the role, run lockstep members replace %[1]d", n.ID, old.Witness)
	case n.Witness:
		return fmt.Sprintf("node %[1]d has node.witness: true, but a node with a broker is awaited; next: run lockstep members add %[1]d --witness --address %[2]s", n.ID, old.Raft)
	case old.Replace: // a node with a broker may replace the witness
		return ""
	default:
		return fmt.Sprintf("node %[1]d was added as the witness; next: set node.witness: true and move its data_dir aside, or run lockstep members add %[1]d --address %[2]s", n.ID, old.Raft)
	}
}

// hasOtherMember says whether ok accepts a member other than id.
func (c *Catalog) hasOtherMember(id int32, ok func(*CatalogNode) bool) bool {
	for _, n := range c.Nodes {
		if n.ID != id && n.State == NodeMember && ok(n) {
			return true
		}
	}
	return false
}

func (c *Catalog) excuseNode(index uint64, a *ExcuseNode) (Result, bool) {
	n := c.Nodes[a.ID]
	switch {
	case c.Witness() == 0:
		return rejected(kerr.InvalidRequest.Code, "the cluster has no witness, so its Raft logs wait for no other node's broker: there is nothing to excuse"), false
	case n == nil || n.State == NodeAwaited || n.State == NodeGone:
		return rejected(kerr.InvalidRequest.Code, "node %d is not in the cluster, or has never been up: see lockstep members list", a.ID), false
	case n.Witness:
		return rejected(kerr.InvalidRequest.Code, "node %d is the witness, and the Raft logs wait only for nodes with a broker", a.ID), false
	case n.Excused:
		return Result{}, false
	case !c.hasOtherMember(a.ID, func(o *CatalogNode) bool { return !o.Witness && !o.Excused }):
		return rejected(kerr.InvalidRequest.Code, "node %d has the last broker that the Raft logs wait for: without it no broker would get the records; bring it back", a.ID), false
	}
	next := *n
	next.Excused = true
	next.ExcuseIndex = index
	c.setNode(next)
	return Result{}, true
}

func (c *Catalog) endExcuse(a *EndExcuse) bool {
	n := c.Nodes[a.ID]
	if n == nil || !n.Excused || n.ExcuseIndex != a.ExcuseIndex {
		return false
	}
	next := *n
	next.Excused = false
	next.ExcuseIndex = 0
	c.setNode(next)
	return true
}
