package node

import (
	"lockstep/configs"
	"lockstep/fsm"
)

// rebuildPeers implements repair.CopyConfig.RebuildPeers. A rebuild needs a majority of the other nodes with a broker.
func (n *Node) rebuildPeers() (needed int, allowed bool) {
	others := len(n.brokerNodes()) - 1
	return others/2 + 1, n.cfg.Recovery.Rebuild == configs.RebuildAuto && n.segments.Status().Usable
}

// hostedElsewhere implements apply.Config.Away.
func (n *Node) hostedElsewhere(tp fsm.TP) bool {
	g := n.parts.Monitor.GroupOf(tp.Topic, tp.Partition)
	return g != nil && n.parts.Monitor.Away(g)
}
