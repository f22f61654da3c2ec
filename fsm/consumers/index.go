package consumers

import (
	"maps"
	"slices"

	"lockstep/fsm/changes"
	"lockstep/fsm/partlog"
)

// index is derived from State.Groups, so that neither the deletion of a topic nor a reader has to scan all groups. It is not
// encoded. The methods in this file keep it up to date, so only they may add or remove a group or an offset.
type index struct {
	changed *changes.Journal[string]
	// byTopic counts each group's committed offsets in a topic.
	byTopic map[uint64]map[string]int32
	// withoutOffsets has the groups that byTopic lacks, which include all share groups.
	withoutOffsets map[string]*Group
}

func newIndex() index {
	return index{changed: changes.New[string](), byTopic: make(map[uint64]map[string]int32), withoutOffsets: make(map[string]*Group)}
}

// maxRetainedName bounds the memory that the journal takes for the names of deleted groups, which no limit on the state counts.
const maxRetainedName = 1024

// ChangedGroups returns the groups that have changed since a cursor, each once, and advances the cursor. If complete is false, it
// returns none, and the caller must read all groups. See changes.Journal.Since.
//
// A group changes when it is created or deleted, when one of its committed offsets is stored or deleted, and when its UpdateType
// changes. Staged offsets, configs and the topics of a share group do not count.
func (s *State) ChangedGroups(seen *changes.Cursor) (names []string, complete bool) {
	return s.index.changed.Since(seen)
}

// GroupsOfTopic returns the groups that have a committed offset in a topic, in no order.
func (s *State) GroupsOfTopic(topic uint64) []string {
	return slices.Collect(maps.Keys(s.index.byTopic[topic]))
}

// ForgetGroups removes all groups with their offsets.
func (s *State) ForgetGroups() {
	clear(s.Groups)
	s.index = newIndex()
}

// putGroup stores a group that is new and has no offsets, or one whose members have changed.
func (s *State) putGroup(name string, g *Group) {
	s.Groups[name] = g
	s.noteGroup(name, g)
}

// removeGroup removes a group that has no offsets.
func (s *State) removeGroup(name string) {
	delete(s.Groups, name)
	delete(s.index.withoutOffsets, name)
	s.index.changed.Note(name)
	if len(name) > maxRetainedName {
		s.index.changed.Reset()
	}
}

func (s *State) storeOffset(group string, tp partlog.TP, o CommittedOffset) {
	g := s.Groups[group]
	if g == nil {
		g = &Group{Offsets: make(map[partlog.TP]CommittedOffset)}
		s.Groups[group] = g
	}
	before := len(g.Offsets)
	g.Offsets[tp] = o
	if len(g.Offsets) > before {
		s.index.countOffset(group, tp.Topic)
	}
	s.noteGroup(group, g)
}

// removeOffset removes an offset that exists.
func (s *State) removeOffset(group string, tp partlog.TP) {
	g := s.Groups[group]
	delete(g.Offsets, tp)
	s.index.uncountOffset(group, tp.Topic)
	s.noteGroup(group, g)
}

func (s *State) noteGroup(name string, g *Group) {
	s.index.changed.Note(name)
	if len(g.Offsets) == 0 {
		s.index.withoutOffsets[name] = g
	} else {
		delete(s.index.withoutOffsets, name)
	}
}

// addDecoded stores a group together with its offsets.
func (s *State) addDecoded(name string, g *Group) {
	s.putGroup(name, g)
	for tp := range g.Offsets {
		s.index.countOffset(name, tp.Topic)
	}
}

func (x *index) countOffset(group string, topic uint64) {
	if x.byTopic[topic] == nil {
		x.byTopic[topic] = make(map[string]int32)
	}
	x.byTopic[topic][group]++
}

func (x *index) uncountOffset(group string, topic uint64) {
	groups := x.byTopic[topic]
	if groups[group] > 1 {
		groups[group]--
		return
	}
	delete(groups, group)
	if len(groups) == 0 {
		delete(x.byTopic, topic)
	}
}

// indexEntryMemory is for one entry of index.byTopic, in a map that is partly empty.
const indexEntryMemory = 40

func (x *index) memory() (n int) {
	for _, groups := range x.byTopic {
		n += indexEntryMemory * len(groups)
	}
	return n
}
