package consumers

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/codec"
)

// While a consumer group migrates between protocols, its classic members are stored as ModernMembers too. UpdateMembers with
// ClassicGroupUpgrade upgrades the group, and ResumeGeneration downgrades it.

// Classic holds the GroupMember fields that a classic member keeps as an ModernMember.
type Classic struct {
	SessionMs int32
	Protocols []OfferedProtocol
}

// ResumeGeneration downgrades a group to the classic protocol. The members' common epoch becomes the generation.
type ResumeGeneration struct {
	BeginGeneration
	Assignments [][]byte
}

// Body encodes the command: that of BeginGeneration, then the assignments.
func (a *ResumeGeneration) Body() []byte {
	return appendAssignments(a.BeginGeneration.Body(), a.Assignments)
}

// ReadResumeGeneration reads what Body wrote.
func ReadResumeGeneration(r *codec.Reader) *ResumeGeneration {
	return &ResumeGeneration{*ReadBeginGeneration(r), readAssignments(r)}
}

func (s *State) resumeGeneration(env Env, a *ResumeGeneration) Result {
	g := s.Groups[a.Group]
	size := len(a.Roster.Members)
	mayResume := env.Shares && g != nil && g.UpdateType() == ConsumerGroupUpdate
	allAssigned := size > 0 && len(a.Assignments) == size
	if !mayResume || !allAssigned || g.Members.Size() != size || g.Members.GroupEpoch != a.Number {
		return rejected(kerr.IllegalGeneration.Code, "the consumer group does not have %d members in epoch %d", size, a.Number)
	}
	g.Members = nil
	g.LastMemberMs = env.ClockMs
	g.Generation = &Generation{Number: a.Number, Size: size, Assigned: true,
		roster: appendRoster(nil, &a.Roster), assignments: appendAssignments(nil, a.Assignments)}
	return Result{}
}
