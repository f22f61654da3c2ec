package node

import (
	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/admin/inventory"
	"lockstep/internal/node/parts"
	"lockstep/internal/sys/lifecycle"
)

// adminPort is the admin server with the inventory of topics and groups that it shows.
type adminPort struct {
	server    *admin.Server
	inventory *inventory.Inventory
}

// newAdminPort takes a nil broker on a witness. It completes the inventory's Config with the parts.
func newAdminPort(cfg admin.Config, p *parts.Parts, of inventory.Config, broker admin.Broker) *adminPort {
	of.Monitor = p.Monitor
	of.Views = p.Publisher
	of.Requests = p.Requests
	of.SharePartitions = p.SharePartitions
	inv := inventory.New(of)

	cluster := &admin.Cluster{Monitor: p.Monitor, Publisher: p.Publisher, Controller: p.Controller, Adopter: p.Adopter, Reporter: p.Reporter, LastHour: p.LastHour,
		Divergence: p.Divergence, Inventory: inv}
	return &adminPort{admin.New(cfg, cluster, of.Node, broker), inv}
}

func (p *adminPort) addTo(s *lifecycle.Stack) {
	s.Go(p.inventory.Run)
	s.OnOpen(p.server.Open)
	s.OnClose(p.server.Close)
}

// isProtected reports whether Kafka clients need a login or an ACL. The catalog knows that of the other members, also on a witness.
// A copy of the catalog that is too old to know it has no topic or group from after the protection began.
func (c *core) isProtected() (protected bool) {
	c.raft.Catalog().Read(func(g *fsm.Group) {
		protected = g.Catalog.Authorizer != fsm.AuthorizerNone || g.Catalog.Defaults.Bans&fsm.BanAdminWithoutLogin != 0
	})
	return protected || c.cfg.ClientsLogIn()
}

// isProtected also counts the local broker's authorizer, which the catalog may not know yet.
func (n *Node) isProtected() bool {
	has := n.broker.auth.authorizer.Get().Has
	return has != nil && *has || n.core.isProtected()
}

func (n *Node) inventoryConfig() inventory.Config {
	return inventory.Config{Self: n.cfg.Node.ID, Node: n.raft, Sizes: n.broker.space.PartitionSizes}
}
