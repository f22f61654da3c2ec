package node

import (
	"context"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/sys/quorum"
)

// rebuildPeers implements repair.CopyConfig.RebuildPeers. A rebuild needs a majority of the other nodes with a broker.
// With only one, the spool that a quarantine ends is the second copy of new records, so one is never enough.
func (n *Node) rebuildPeers(ctx context.Context) (needed int, allowed bool) {
	others := len(n.brokerNodes()) - 1
	return max(quorum.Majority(others), 2), n.cfg.Recovery.Rebuild == configs.RebuildAuto && n.replicas.segments.Usable(ctx)
}

// hostedElsewhere implements apply.Config.Away.
func (n *Node) hostedElsewhere(tp fsm.TP) bool {
	g := n.parts.Publisher.GroupOf(tp.Topic, tp.Partition)
	return g != nil && n.parts.Monitor.Away(g)
}
