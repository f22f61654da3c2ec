package raftnode

import "lockstep/fsm"

// Authorizer returns whether the brokers must have an authorizer, as of this node's catalog.
func (n *Node) Authorizer() (a fsm.Authorizer) {
	n.Catalog().Read(func(g *fsm.Group) { a = g.Catalog.Authorizer })
	return a
}
