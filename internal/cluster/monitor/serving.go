package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// Metadata names the leader of a new partition before its broker has created it, and peers may publish a new leadership before
// this node does. AboutToLead detects these cases, so that clients wait instead of getting an error.

// AboutToLead implements proxy.Cluster.
func (m *Monitor) AboutToLead(p proxy.TopicPartition) bool {
	g := m.GroupOf(p.Topic, p.Partition)
	if g == nil || m.own.stopping.Load() || !m.cfg.Broker().Up {
		return false
	}
	l, tp := g.Leading.Get(), fsm.TP(p)
	if l == nil {
		return false
	}
	if m.applier.Ready(tp, l.Required[tp]) {
		return true
	}

	own := m.LastKnown(m.cfg.Self)
	return own != nil && m.ownCreating(g, []fsm.TP{tp}, &own.Groups[g.ID]).has(tp)
}

// growingTopics returns the sorted names of the topics with new partitions that Metadata does not show yet.
func growingTopics(catalog map[uint64]*fsm.CatalogTopic) (names []string) {
	for _, t := range catalog {
		if t.State != fsm.TopicDeleting && int(t.Opened) < len(t.Groups) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}
