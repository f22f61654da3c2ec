package configs

import "slices"

// validateRole checks what depends on node.witness. A witness ignores the settings for clients and for
// the broker, so that one file may serve all nodes.
func (c Config) validateRole(p *problems) {
	if !c.Node.Witness {
		c.validateListeners(p)
		c.validateTrust(p)
		c.validateAllowedClients(p)
		c.validateFloating(p)
		c.validateBootstrapName(p)
		c.validateBroker(p)
		c.validateBrokerSecurity(p)
		return
	}
	if !c.Raft.Join && slices.Equal(c.founders(), []int32{c.Node.ID}) {
		p.add("node.witness", true, "this node alone would bootstrap the cluster, which then "+
			"has no broker", "list the other nodes in raft.peers and raft.founders, or set raft.join: true")
	}
}
