package consumers

import (
	"bytes"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// Groups that use the classic protocol. From CoordinatorLevel on, the catalog's leader coordinates them, and the state machine
// stores its decisions. Decisions from another Raft term are rejected, because the next leader may have responded differently to
// the members. Join phases, pending member ids and timers exist only on the leader.

// Generation holds what a consumer group's members agreed on at the end of a join phase. It
// is replaced, never modified: readers may keep it.
type Generation struct {
	Number   int32
	Size     int  // members; 0 if the consumer group is empty
	Assigned bool // the members have their assignments

	// Kept encoded: snapshots only copy them (up to 10,000 members), and only a new leader decodes them.
	roster      []byte
	assignments []byte
}

// Roster lists the members of a generation, and what they agreed on.
type Roster struct {
	ProtocolType string // "consumer", unless the members are something else
	Protocol     string // one that all members support
	Leader       string // id of the member that assigns the partitions
	Members      []GroupMember
}

// GroupMember is a member of a consumer group.
type GroupMember struct {
	ID          string
	Instance    string // Kafka's group.instance.id; "" if the member is not static
	ClientID    string
	ClientHost  string
	SessionMs   int32
	RebalanceMs int32
	Protocols   []OfferedProtocol // all that the member offers: without them, a member that joins again would look changed
}

// OfferedProtocol is a protocol that a member supports.
type OfferedProtocol struct {
	Name     string
	Metadata []byte
}

// BeginGeneration ends a join phase: it replaces a consumer group's generation by a later
// one. Without members, the consumer group is empty.
type BeginGeneration struct {
	Term   uint64 // Raft's term in which the leader decided
	Group  string
	Number int32
	Roster Roster

	encoded []byte // Roster as it was encoded; set by the decoder
}

// AssignGeneration stores the assignments from the group leader's SyncGroup.
type AssignGeneration struct {
	Term        uint64
	Group       string
	Number      int32
	Assignments [][]byte // one for each of Roster.Members

	encoded []byte // Assignments as they were encoded; set by the decoder
}

// ReplaceMember gives a static member that has returned its new id. It keeps its
// assignment.
type ReplaceMember struct {
	Term   uint64
	Group  string
	Number int32
	Old    string // its last member id
	Member GroupMember
}

// Roster decodes the generation's members.
func (g *Generation) Roster() (Roster, error) { return codec.ReadWhole(g.roster, readRoster) }

// Assignments decodes the assignment of each of Roster.Members. It returns nil before
// AssignGeneration.
func (g *Generation) Assignments() ([][]byte, error) {
	if !g.Assigned {
		return nil, nil
	}
	return codec.ReadWhole(g.assignments, readAssignments)
}

func (s *State) beginGeneration(env Env, a *BeginGeneration) Result {
	if len(a.Group) > MaxGroupID {
		return rejected(kerr.InvalidGroupID.Code, "the name of a consumer group has at most %d bytes", MaxGroupID)
	}
	g := s.Groups[a.Group]
	if g == nil {
		g = &Group{Offsets: make(map[partlog.TP]CommittedOffset)}
	}
	switch {
	case g.Shared != nil:
		return otherType()
	case g.Generation != nil && a.Number <= g.Generation.Number:
		return rejected(kerr.IllegalGeneration.Code, "generation %d has already begun", g.Generation.Number)
	case g.Members.Size() > 0:
		return rejected(kerr.IllegalGeneration.Code, "the consumer group has members of the consumer protocol")
	}
	g.Members = nil
	g.Generation = &Generation{Number: a.Number, Size: len(a.Roster.Members), roster: bytes.Clone(a.encoded)}
	g.LastMemberMs = env.ClockMs
	s.putGroup(a.Group, g)
	return Result{}
}

// generation returns a consumer group if it is in the generation with that number.
func (s *State) generation(group string, number int32) (*Group, Result) {
	g := s.Groups[group]
	if g == nil || g.Generation == nil || g.Generation.Number != number {
		return nil, rejected(kerr.IllegalGeneration.Code, "the consumer group is not in generation %d", number)
	}
	return g, Result{}
}

func (s *State) assignGeneration(a *AssignGeneration) Result {
	g, r := s.generation(a.Group, a.Number)
	if g == nil {
		return r
	}
	if g.Generation.Assigned || g.Generation.Size == 0 || g.Generation.Size != len(a.Assignments) {
		return rejected(kerr.IllegalGeneration.Code, "generation %d does not expect %d assignments", a.Number, len(a.Assignments))
	}
	next := *g.Generation
	next.Assigned = true
	next.assignments = bytes.Clone(a.encoded)
	g.Generation = &next
	return Result{}
}

func (s *State) replaceMember(a *ReplaceMember) Result {
	g, r := s.generation(a.Group, a.Number)
	if g == nil {
		return r
	}
	roster, err := g.Generation.Roster()
	i := slices.IndexFunc(roster.Members, func(m GroupMember) bool { return m.ID == a.Old })
	if err != nil || i < 0 {
		return rejected(kerr.UnknownMemberID.Code, "the member to replace is not in generation %d", a.Number)
	}
	roster.Members[i] = a.Member
	if roster.Leader == a.Old {
		roster.Leader = a.Member.ID
	}
	next := *g.Generation
	next.roster = appendRoster(nil, &roster)
	g.Generation = &next
	return Result{}
}
