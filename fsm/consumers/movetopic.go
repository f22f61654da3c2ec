package consumers

import (
	"slices"

	"lockstep/fsm/partlog"
)

// MoveTopic gives a new topic id all committed offsets, staged offsets and share groups of another.
func (s *State) MoveTopic(from, to uint64) {
	for _, name := range s.GroupsOfTopic(from) {
		offsets := s.Groups[name].Offsets
		for _, tp := range partitionsOf(offsets, from) {
			s.storeOffset(name, partlog.TP{Topic: to, Partition: tp.Partition}, offsets[tp])
			s.removeOffset(name, tp)
		}
	}
	for _, g := range s.index.withoutOffsets {
		if shared := g.Shared[from]; shared != nil {
			g.Shared[to] = shared
			delete(g.Shared, from)
		}
	}

	for group, staged := range s.staged {
		for _, tp := range partitionsOf(staged, from) {
			offsets := slices.Clone(staged[tp])
			s.dropStaged(group, tp)
			for _, o := range offsets {
				o.TP.Topic = to
				s.stage(o)
			}
		}
	}
}

// partitionsOf returns the keys that belong to a topic.
func partitionsOf[V any](all map[partlog.TP]V, topic uint64) (found []partlog.TP) {
	for tp := range all {
		if tp.Topic == topic {
			found = append(found, tp)
		}
	}
	return found
}
