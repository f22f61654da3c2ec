package consumers

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/fsm/sharestate"
)

// A share group has ModernMembers, and no committed offsets. Its progress is in the partitions' own Raft groups (package
// sharestate). The catalog says which share-partitions it has, and where they begin.

// MaxSharePartitions limits the share-partitions of all share groups together. Each stores a copy of its group's name, so it
// counts once more for every 256 bytes of the name.
const MaxSharePartitions = 100_000

// Undecided is the start offset of a share-partition that follows share.auto.offset.reset.
const Undecided = -1

// SharedTopics are the topics of a share group, by id.
type SharedTopics map[uint64]*SharedTopic

// SharedTopic is a topic that a share group reads.
type SharedTopic struct {
	StateEpoch sharestate.StateEpoch
	Partitions int32           // the topic's partition count at StateEpoch
	Starts     map[int32]Start // start offsets that were set since, by partition
}

// Start is a share-partition's initial start offset. It is ignored once the share-partition is open in this or a later state
// epoch.
type Start struct {
	StateEpoch sharestate.StateEpoch
	Offset     int64 // or Undecided
}

// StartOf returns a share-partition's start. A partition added later is read from its beginning.
func (t *SharedTopic) StartOf(partition int32) Start {
	if start, set := t.Starts[partition]; set {
		return start
	}
	if partition >= t.Partitions {
		return Start{t.StateEpoch, 0}
	}
	return Start{t.StateEpoch, Undecided}
}

// Shared returns the topics of a share group, nil if there is no such share group.
func (s *State) Shared(group string) SharedTopics {
	if g := s.Groups[group]; g != nil {
		return g.Shared
	}
	return nil
}

// StartOf reports false for a share-partition that the catalog does not have.
func (s *State) StartOf(k sharestate.Key) (Start, bool) {
	if t := s.Shared(k.Group)[k.TP.Topic]; t != nil {
		return t.StartOf(k.TP.Partition), true
	}
	return Start{}, false
}

// SharePartitionsFit reports whether adding distinct topics to a share group stays within MaxSharePartitions.
func (s *State) SharePartitionsFit(c Catalog, group string, topics []uint64) bool {
	weight := func(name string, topic uint64) int { return int(c.Partitions(topic)) * (1 + len(name)/256) }
	n := 0
	for _, id := range topics {
		if s.Shared(group)[id] == nil {
			n += weight(group, id)
		}
	}
	if n == 0 {
		return true
	}
	for name, g := range s.index.withoutOffsets {
		for id := range g.Shared {
			n += weight(name, id)
		}
	}
	return n <= MaxSharePartitions
}

// AlterShareOffsets sets start offsets of an empty share group, or deletes those of some topics. Without Deleted it creates
// the share group.
type AlterShareOffsets struct {
	Term    uint64        `json:"term"`
	Group   []byte        `json:"group"`
	Starts  []StartOffset `json:"starts,omitempty"`
	Deleted []uint64      `json:"deleted,omitempty"`
}

// StartOffset is the start offset of one share-partition.
type StartOffset struct {
	TP     partlog.TP `json:"tp"`
	Offset int64      `json:"offset"` // negative: Undecided
}

func otherType() Result {
	return rejected(kerr.GroupIDNotFound.Code, "the name belongs to another type of group")
}

// shareGroup returns a share group, which it creates if the name is free.
func (s *State) shareGroup(env Env, name string) (*Group, Result) {
	switch {
	case !env.Shares:
		return nil, rejected(kerr.InvalidRequest.Code, "not every node knows share groups yet")
	case name == "" || len(name) > MaxGroupID:
		return nil, rejected(kerr.InvalidGroupID.Code, "the name of a share group has 1 to %d bytes", MaxGroupID)
	case !s.Has(name):
		s.putGroup(name, &Group{Offsets: make(map[partlog.TP]CommittedOffset), Shared: make(SharedTopics),
			Members: &ModernMembers{GroupEpoch: 1, AssignmentEpoch: 1, members: make(map[string]encodedMember)}})
	case s.Shared(name) == nil:
		return nil, otherType()
	}
	return s.Groups[name], Result{}
}

// add adds tp's topic to the share group, and reports whether the partition exists.
func (ts SharedTopics) add(env Env, tp partlog.TP) bool {
	if !env.HasPartition(tp) {
		return false
	}
	if ts[tp.Topic] == nil {
		ts[tp.Topic] = &SharedTopic{env.StateEpoch, env.Partitions(tp.Topic), make(map[int32]Start)}
	}
	return true
}

// addTargets adds the topics of the members' target assignments to the share group.
func (ts SharedTopics) addTargets(env Env, members []ModernMember) {
	for i := range members {
		for _, tp := range members[i].Target {
			ts.add(env, tp)
		}
	}
}

func (ts SharedTopics) setStart(env Env, at StartOffset) {
	if ts.add(env, at.TP) {
		ts[at.TP.Topic].Starts[at.TP.Partition] = Start{env.StateEpoch, max(at.Offset, Undecided)}
	}
}

func (s *State) alterShareOffsets(env Env, a *AlterShareOffsets) Result {
	if len(a.Deleted) > 0 && !s.Has(string(a.Group)) {
		return rejected(kerr.GroupIDNotFound.Code, "no such share group")
	}
	g, r := s.shareGroup(env, string(a.Group))
	if g == nil {
		return r
	}
	if g.HasMembers() {
		return rejected(kerr.NonEmptyGroup.Code, "the share group has members: stop them first")
	}
	for _, at := range a.Starts {
		g.Shared.setStart(env, at)
	}
	for _, topic := range a.Deleted {
		delete(g.Shared, topic)
	}
	return Result{}
}

// AdoptStartOffset stores the start offset that a share group had at a broker, or in a backup. It skips a name that a
// consumer group has.
func (s *State) AdoptStartOffset(env Env, group string, at StartOffset) {
	if g, _ := s.shareGroup(env, group); g != nil {
		g.Shared.setStart(env, at)
	}
}
