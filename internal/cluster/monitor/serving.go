package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
)

// Peers name this node as the leader of every partition in its Raft groups, unless it has reported the partition as not ready.
// For a new partition that is one heartbeat too early, and peers may also publish a new leadership before this node does.
// AboutToLead detects these cases, so that clients wait instead of getting an error.

// AboutToLead implements proxy.Cluster.
func (c *Monitor) AboutToLead(p proxy.TopicPartition) bool {
	g := c.GroupOf(p.Topic, p.Partition)
	if g == nil || c.own.stopping.Load() || !c.cfg.Broker().Up {
		return false
	}
	l, tp := g.Leading.Get(), fsm.TP(p)
	if l == nil {
		return false
	}
	required, inherited := l.Required[tp]
	return c.applier.Ready(tp, required) || !inherited && unwritten(g, tp)
}

// unwritten says whether a partition has never had a record.
func unwritten(g *raftnode.Group, tp fsm.TP) (is bool) {
	g.Read(func(s *fsm.Group) { is = s.Partitions[tp] != nil && s.Partitions[tp].NextOffset == 0 })
	return is
}

// growingTopics returns the sorted names of the topics with new partitions that Metadata does not show yet.
func growingTopics(catalog []*fsm.CatalogTopic) (names []string) {
	for _, t := range catalog {
		if t.State != fsm.TopicDeleting && int(t.Opened) < len(t.Groups) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}
