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

// EpochMembers are the members of a consumer group that uses the consumer protocol. They
// are replaced, never modified: readers may keep them.
type EpochMembers struct {
	Epochs
	Topology []byte                   // nil unless it is a streams group
	members  map[string]encodedMember // by id: snapshots copy them, and only a new leader decodes them
}

type encodedMember struct {
	raw     []byte
	decoded int // estimated memory of its partitions and topic names in the coordinator
}

func (m *EpochMember) encodedAs(raw []byte) encodedMember {
	return encodedMember{raw, partitionBytes*(len(m.Assigned)+len(m.Revoking)+len(m.Target)) + nameBytes*(len(m.Topics)+len(m.Matches))}
}

// Epochs are the epochs of a consumer group as a whole.
type Epochs struct {
	Group  int32  // grows when members or their topics change
	Target int32  // the epoch for which the target assignment was computed
	Topics uint64 // hash of the topics that members subscribe to

	Shutdown string // the streams group member that requested a shutdown; "" once all have left
}

// EpochMember is a member that uses the consumer protocol.
type EpochMember struct {
	ID          string
	Instance    string // Kafka's group.instance.id; "" if the member is not static
	Rack        string
	ClientID    string
	ClientHost  string
	RebalanceMs int32
	Assignor    string         // "" for the default
	Topics      []string       // subscriptions by name
	Pattern     string         // subscription by regular expression
	Matches     []string       // topics that Pattern matches, and that the member may read
	Classic     *Classic       // nil unless the member uses the classic protocol; never modified
	Streams     *StreamsMember // nil unless the group is a streams group

	Epoch      int32
	Previous   int32        // the epoch before: the member may have missed the response with Epoch
	Away       bool         // a static member that left temporarily (member epoch -2)
	Waits      bool         // it waits for partitions that other members have yet to revoke
	Assigned   []partlog.TP // sorted, as are Revoking and Target
	Revoking   []partlog.TP // the member has yet to give them up
	Target     []partlog.TP
	SinceEpoch []int32 // when the member got each of Assigned, then each of Revoking
}

// Holds returns the epoch in which the member got a partition. It includes partitions that
// the member has yet to give up.
func (m *EpochMember) Holds(tp partlog.TP) (since int32, ok bool) {
	if i, ok := slices.BinarySearchFunc(m.Assigned, tp, partlog.TP.Compare); ok {
		return m.SinceEpoch[i], true
	}
	if i, ok := slices.BinarySearchFunc(m.Revoking, tp, partlog.TP.Compare); ok {
		return m.SinceEpoch[len(m.Assigned)+i], true
	}
	return 0, false
}

// Equal says whether all fields of two members are equal.
func (m *EpochMember) Equal(other *EpochMember) bool {
	return bytes.Equal(appendEpochMember(nil, m), appendEpochMember(nil, other))
}

// UpdateMembers changes members of one consumer group.
type UpdateMembers struct {
	Term    uint64 // Raft's term in which the leader decided
	Group   string
	Epochs  Epochs
	Changed []EpochMember // includes new members
	Removed []string      // member ids
	Of      UpdateOf
	// Topology is that of a streams group that has no members before the update.
	Topology []byte

	encoded [][]byte // Changed as it was encoded; set by the decoder
}

// UpdateOf is the group type that an UpdateMembers changes. All but OfConsumerGroup need Env.Shares, OfStreamsGroup Env.Streams.
type UpdateOf byte

// The values are part of the command's format.
const (
	OfConsumerGroup UpdateOf = iota
	OfShareGroup
	FromClassic // converts a classic group: the members replace its generation
	OfStreamsGroup
)

// All decodes the members, sorted by id.
func (m *EpochMembers) All() ([]EpochMember, error) {
	all := make([]EpochMember, 0, len(m.members))
	for _, id := range slices.Sorted(maps.Keys(m.members)) {
		member, err := codec.ReadWhole(m.members[id].raw, readEpochMember)
		if err != nil {
			return nil, err
		}
		all = append(all, member)
	}
	return all, nil
}

// Member decodes one member; m may be nil.
func (m *EpochMembers) Member(id string) (EpochMember, bool) {
	if m.Size() == 0 || m.members[id].raw == nil {
		return EpochMember{}, false
	}
	member, err := codec.ReadWhole(m.members[id].raw, readEpochMember)
	return member, err == nil
}

// Size returns the number of members; m may be nil.
func (m *EpochMembers) Size() int {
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
	case a.Of == OfShareGroup:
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
	next := &EpochMembers{Epochs: a.Epochs, Topology: topology, members: make(map[string]encodedMember)}
	switch before := g.Members; {
	case g.Generation != nil && g.Generation.Size > 0 && (a.Of != FromClassic || !env.Shares):
		return rejected(kerr.IllegalGeneration.Code, "the consumer group has members of the classic protocol")
	case before != nil && (a.Epochs.Group < before.Group || a.Epochs.Target < before.Target):
		return rejected(kerr.IllegalGeneration.Code, "the consumer group is in epoch %d already", before.Group)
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
	g.Generation, g.Members, g.LastMemberMs, g.removed = nil, next, env.ClockMs, nil
	s.Groups[a.Group] = g
	return Result{}
}
