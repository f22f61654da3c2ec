package consumers

import (
	"bytes"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// Groups that use the consumer protocol (KIP-848). Members do not wait for a common generation: each moves to the next epoch
// once it has revoked the partitions that go to others. The coordinator decides; the state machine stores its decisions and
// rejects outdated ones.

// ModernMembers are the members of a modern group: a consumer-protocol, share or streams group. The value is replaced, never modified, so
// readers may keep it.
type ModernMembers struct {
	GroupMetadata
	Topology []byte                   // nil unless it is a streams group
	members  map[string]encodedMember // by id: snapshots copy them, and only a new leader decodes them
}

type encodedMember struct {
	raw     []byte
	decoded int // estimated memory of its partitions and topic names in the coordinator
}

func (m *ModernMember) encodedAs(raw []byte) encodedMember {
	partitions := len(m.Assigned) + len(m.Revoking) + len(m.Target)
	return encodedMember{raw, partitionBytes*partitions + nameBytes*(len(m.Topics)+len(m.MatchedTopics))}
}

// GroupMetadata is the state of a modern group apart from its members.
type GroupMetadata struct {
	GroupEpoch      int32  // grows when the members or their subscribed topics change
	AssignmentEpoch int32  // the group epoch for which the target assignment was computed
	TopicsHash      uint64 // hash of the topics that members subscribe to

	ShutdownMemberID string // the streams group member that requested a shutdown; "" once all have left
}

// ModernMember is the committed state of a member of a modern group.
type ModernMember struct {
	ID            string
	Instance      string // Kafka's group.instance.id; "" if the member is not static
	Rack          string
	ClientID      string
	ClientHost    string
	RebalanceMs   int32
	Assignor      string         // "" for the default
	Topics        []string       // subscriptions by name
	Pattern       string         // subscription by regular expression
	MatchedTopics []string       // topics that Pattern matches, and that the member may read
	Classic       *Classic       // nil unless the member uses the classic protocol; never modified
	Streams       *StreamsMember // nil unless the group is a streams group

	Epoch            int32
	PreviousEpoch    int32        // still accepted, because the member may have missed the response with Epoch
	LeftTemporarily  bool         // a static member that left temporarily (member epoch -2)
	AwaitsPartitions bool         // other members have yet to revoke partitions of its target assignment
	Assigned         []partlog.TP // sorted, as are Revoking and Target
	Revoking         []partlog.TP // partitions that the member must still revoke
	Target           []partlog.TP
	AssignedEpochs   []int32 // the member epoch in which it got each partition of Assigned, and then of Revoking
}

// OwnedSince returns the member epoch in which the member got a partition. The partitions that it must still revoke count as owned.
func (m *ModernMember) OwnedSince(tp partlog.TP) (since int32, ok bool) {
	if i, ok := slices.BinarySearchFunc(m.Assigned, tp, partlog.TP.Compare); ok {
		return m.AssignedEpochs[i], true
	}
	if i, ok := slices.BinarySearchFunc(m.Revoking, tp, partlog.TP.Compare); ok {
		return m.AssignedEpochs[len(m.Assigned)+i], true
	}
	return 0, false
}

// Equal says whether all fields of two members are equal.
func (m *ModernMember) Equal(other *ModernMember) bool {
	return bytes.Equal(appendModernMember(nil, m), appendModernMember(nil, other))
}

// UpdateMembers changes members of one consumer group.
type UpdateMembers struct {
	Term     uint64 // Raft's term in which the leader decided
	Group    string
	Metadata GroupMetadata
	Changed  []ModernMember // includes new members
	Removed  []string       // member ids
	Type     UpdateType
	// Topology is that of a streams group that has no members before the update.
	Topology []byte

	encoded [][]byte // Changed as it was encoded; set by the decoder
}

// UpdateType is the group type that an UpdateMembers changes. All but ConsumerGroupUpdate need Env.Shares, StreamsGroupUpdate Env.Streams.
type UpdateType byte

// The values are part of the command's format.
const (
	ConsumerGroupUpdate UpdateType = iota
	ShareGroupUpdate
	ClassicGroupUpgrade // converts a classic group: the members replace its generation
	StreamsGroupUpdate
)

// All decodes the members, sorted by id.
func (m *ModernMembers) All() ([]ModernMember, error) {
	all := make([]ModernMember, 0, len(m.members))
	for _, id := range slices.Sorted(maps.Keys(m.members)) {
		member, err := codec.ReadWhole(m.members[id].raw, readModernMember)
		if err != nil {
			return nil, err
		}
		all = append(all, member)
	}
	return all, nil
}

// Member decodes one member; m may be nil.
func (m *ModernMembers) Member(id string) (ModernMember, bool) {
	if m.Size() == 0 || m.members[id].raw == nil {
		return ModernMember{}, false
	}
	member, err := codec.ReadWhole(m.members[id].raw, readModernMember)
	return member, err == nil
}

// Size returns the number of members; m may be nil.
func (m *ModernMembers) Size() int {
	if m == nil {
		return 0
	}
	return len(m.members)
}

func (s *State) updateMembers(env Env, a *UpdateMembers) Result {
	switch {
	case !env.ConsumerProtocol:
		return rejected(kerr.InvalidRequest.Code, "not every node knows the consumer protocol yet")
	case len(a.Group) > MaxGroupID:
		return rejected(kerr.InvalidGroupID.Code, "the name of a consumer group has at most %d bytes", MaxGroupID)
	case a.Type == ShareGroupUpdate:
		if g, r := s.shareGroup(env, a.Group); g == nil {
			return r
		}
	case s.Shared(a.Group) != nil:
		return otherType()
	}
	g := s.Groups[a.Group]
	if g == nil {
		g = &Group{Offsets: make(map[partlog.TP]CommittedOffset)}
	}
	topology, r := g.topologyAfter(env, a)
	if r.Code != 0 {
		return r
	}
	next := &ModernMembers{GroupMetadata: a.Metadata, Topology: topology, members: make(map[string]encodedMember)}
	switch before := g.Members; {
	case g.Generation != nil && g.Generation.Size > 0 && (a.Type != ClassicGroupUpgrade || !env.Shares):
		return rejected(kerr.IllegalGeneration.Code, "the consumer group has members of the classic protocol")
	case before != nil && (a.Metadata.GroupEpoch < before.GroupEpoch || a.Metadata.AssignmentEpoch < before.AssignmentEpoch):
		return rejected(kerr.IllegalGeneration.Code, "the consumer group is in epoch %d already", before.GroupEpoch)
	case before != nil:
		maps.Copy(next.members, before.members)
	}
	for _, id := range a.Removed {
		delete(next.members, id)
	}
	for i := range a.Changed {
		next.members[a.Changed[i].ID] = a.Changed[i].encodedAs(bytes.Clone(a.encoded[i]))
	}
	if g.Shared != nil {
		g.Shared.addTargets(env, a.Changed)
	}
	g.Generation = nil
	g.Members = next
	g.LastMemberMs = env.ClockMs
	s.putGroup(a.Group, g)
	return Result{}
}
