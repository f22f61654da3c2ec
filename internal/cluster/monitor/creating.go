package monitor

import (
	"slices"

	"lockstep/fsm"
)

// BeingCreated counts those of a view's unserved partitions that have no records yet, and only wait for their leader's broker
// to create them. That is no fault until the leader reports them as missing. Any goroutine.
func (c *Monitor) BeingCreated(s *Published) (n int) {
	known := c.Known()
	for _, tp := range s.topics.inputs.notReady {
		groups := s.topics.routes[tp.Topic]
		if tp.Partition < 0 || int(tp.Partition) >= len(groups) {
			continue
		}

		group := groups[tp.Partition]
		leader := known[s.Leaders[group]]
		if !Serves(leader) || leader.Groups[group].Missing.mayInclude(tp) {
			continue
		}

		c.node.Group(group).Read(func(g *fsm.Group) {
			if p := g.Partitions[tp]; p == nil || p.NextOffset == 0 {
				n++
			}
		})
	}
	return n
}

// mayInclude is true for every partition if m is nil, as from an older build.
func (m *MissingReport) mayInclude(tp fsm.TP) bool {
	return m == nil || m.All || slices.Contains(m.Partitions[tp.Topic], tp.Partition)
}
