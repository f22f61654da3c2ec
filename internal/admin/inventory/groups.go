package inventory

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Kafka's words for the types of groups, and for a group without members.
const (
	typeClassic  = "classic"
	typeConsumer = "consumer"
	typeShare    = "share"
	typeStreams  = "streams"

	stateEmpty = "Empty"
)

func kindOf(g *consumers.Group) string {
	switch {
	case g.Members == nil:
		return typeClassic
	case g.UpdateType() == consumers.ShareGroupUpdate:
		return typeShare
	case g.UpdateType() == consumers.StreamsGroupUpdate:
		return typeStreams
	}
	return typeConsumer
}

func (g *storedGroup) size() int {
	if g.members == nil && g.generation != nil {
		return g.generation.Size
	}
	return g.members.Size()
}

// addStates takes the coordinator's list. It also has the groups whose first members are still joining.
func (s *Snapshot) addStates() {
	r := s.reports[s.view.Coordinator]
	if !r.Coordinates {
		return
	}

	s.states = make(map[string]groupState, len(r.States))
	for _, state := range r.States {
		name := string(state.Name)
		s.states[name] = state
		if s.groups[name] == nil && !s.origin.Stale {
			s.groups[name] = &storedGroup{kind: state.Type}
		}
	}
}

func (s *Snapshot) stateOf(name string) string {
	if listed, ok := s.states[name]; ok {
		return listed.State
	}
	if !s.origin.Stale && s.view.Coordinator > 0 && s.groups[name].size() == 0 {
		return stateEmpty
	}
	return StateUnknown
}

// position is a group's offset in a partition.
type position struct {
	offset   int64
	lag      int64
	knowsLag bool
}

// positionsOf computes the lag as Kafka's tools do: the log end less the offset, whatever lies between them.
func (s *Snapshot) positionsOf(g *storedGroup) iter.Seq2[fsm.TP, position] {
	return func(yield func(fsm.TP, position) bool) {
		for _, o := range g.offsets {
			log, known := s.logs[o.tp]
			if s.has(o.tp) && !yield(o.tp, position{o.offset, log.End - o.offset, known && !s.origin.Stale}) {
				return
			}
		}

		for _, p := range g.positions {
			tp := s.partition(p.Topic, p.Partition)
			if s.has(tp) && p.Start != consumers.Undecided && !yield(tp, position{p.Start, p.Lag, !s.origin.Stale}) {
				return
			}
		}
	}
}

// partition looks up a topic's id. No topic has the id that it returns for an unknown name.
func (s *Snapshot) partition(topic string, number int32) fsm.TP {
	if t := s.topics[topic]; t != nil {
		return fsm.TP{Topic: t.ID, Partition: number}
	}
	return fsm.TP{}
}

func (s *Snapshot) has(tp fsm.TP) bool {
	t := s.byID[tp.Topic]
	return t != nil && tp.Partition >= 0 && tp.Partition < t.Opened
}

func (s *Snapshot) sumUpGroup(name string) Group {
	stored := s.groups[name]
	g := Group{Name: name, Type: stored.kind, State: s.stateOf(name)}
	if s.origin.Stale {
		return g
	}

	g.MemberCount = new(stored.size())
	if stored.lacksPositions {
		return g
	}

	var offsets int
	var lag int64
	known := true
	for _, p := range s.positionsOf(stored) {
		offsets++
		lag += max(p.lag, 0) // an offset beyond the end must not hide the lag of other partitions
		known = known && p.knowsLag
	}

	g.OffsetCount = &offsets
	if known && offsets > 0 {
		g.Lag = &lag
	}
	return g
}

// Group describes one group.
func (s *Snapshot) Group(name string) (GroupDetail, error) {
	stored := s.groups[name]
	if stored == nil {
		return GroupDetail{}, s.missing("group", name)
	}

	members, err := s.membersOf(stored)
	if err != nil {
		return GroupDetail{}, fmt.Errorf("read the members of group %.255q: %w", name, err)
	}

	d := GroupDetail{Origin: s.origin, Group: s.sumUpGroup(name), Coordinator: nodeID(s.view.Coordinator), Members: []Member{}}
	for _, m := range members {
		d.Members = append(d.Members, m.Member)
	}
	d.Partitions = s.progressOf(stored, members)
	return d, nil
}

func (s *Snapshot) progressOf(g *storedGroup, members []assignedMember) []GroupPartition {
	rows := make(map[fsm.TP]*GroupPartition)
	rowOf := func(tp fsm.TP) *GroupPartition {
		if rows[tp] == nil {
			start, end := s.bounds(tp)
			rows[tp] = &GroupPartition{Topic: s.byID[tp.Topic].Name, Partition: tp.Partition, StartOffset: start, EndOffset: end, Members: []int{}}
		}
		return rows[tp]
	}

	for tp, p := range s.positionsOf(g) {
		row := rowOf(tp)
		row.Offset = &p.offset
		if p.knowsLag {
			row.Lag = &p.lag
		}
	}

	for i, m := range members {
		for _, tp := range m.partitions {
			row := rowOf(tp)
			row.Members = append(row.Members, i)
		}
	}

	all := make([]GroupPartition, 0, len(rows))
	for _, row := range rows {
		all = append(all, *row)
	}
	slices.SortFunc(all, func(a, b GroupPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all
}
