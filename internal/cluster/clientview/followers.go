package clientview

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
)

// ReadReplicas implements proxy.Cluster.
func (pb *Publisher) ReadReplicas(rack string, partitions []proxy.TopicPartition) []int32 {
	out := make([]int32, len(partitions))
	groups := make([]*raftnode.Group, len(partitions))
	for i, p := range partitions {
		groups[i] = pb.GroupOf(p.Topic, p.Partition)
	}
	announced := pb.monitor.Announcements()
	for _, n := range pb.published.Get().View.Nodes {
		a := announced[n.ID]
		if n.Rack != rack || n.ID == pb.cfg.Self || !n.Alive || a == nil || a.Stopping || !a.Broker.ServesClients() || a.MissingAddress() {
			continue
		}
		for i, g := range groups {
			if out[i] == 0 && g != nil && a.ServesConsumers(g.ID, fsm.TP(partitions[i])) && !pb.hasLostOffsets(fsm.TP(partitions[i])) {
				out[i] = n.ID
			}
		}
	}
	return out
}

// Follows implements proxy.Cluster.
func (pb *Publisher) Follows(p proxy.TopicPartition) bool {
	if g := pb.GroupOf(p.Topic, p.Partition); g != nil && (pb.monitor.Away(g) || g.Leader.Get() == 0) {
		return false // without a leader this node may be cut off, and its log old
	}
	tp := fsm.TP{Topic: p.Topic, Partition: p.Partition}
	pb.applier.NoteFollowerRead(tp)
	return pb.catalogCurrent() && !pb.hasLostOffsets(tp) && pb.monitor.BrokerServes() && pb.applier.Ready(tp, 0)
}

// catalogCurrent reports whether this node has caught up with the catalog's leader since it started or lost contact. Until
// then it may not know that a topic was deleted, or that records were given up.
func (pb *Publisher) catalogCurrent() bool { return pb.published.Get().View.CatalogReady }

// hasLostOffsets reports whether a partition's log still spans offsets whose loss was accepted. Only the leader serves such a
// partition. A follower that returns may still have records at those offsets, and notices them only after its catalog includes the
// loss.
func (pb *Publisher) hasLostOffsets(tp fsm.TP) bool {
	lost := pb.node.LostRanges().Of(tp)
	if len(lost) == 0 {
		return false
	}

	var start int64
	if g := pb.GroupOf(tp.Topic, tp.Partition); g != nil {
		start, _, _ = monitor.CommittedOffsets(g, tp)
	}
	return slices.ContainsFunc(lost, func(l fsm.Loss) bool { return l.To > start })
}
