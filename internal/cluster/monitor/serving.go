package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
)

// Other nodes name this one as the leader of every partition of its groups that it has not
// announced as not ready. For a new partition that is too early by one announcement. And they may
// publish a new leadership before this node does. Clients that come meanwhile wait.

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

// growingTopics returns the names of the topics that have partitions which clients are not shown
// yet, sorted.
func growingTopics(catalog []*fsm.CatalogTopic) (names []string) {
	for _, t := range catalog {
		if t.State != fsm.TopicDeleting && int(t.Opened) < len(t.Groups) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}
