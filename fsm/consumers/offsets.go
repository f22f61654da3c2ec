package consumers

import (
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
)

// The committed offsets of consumer groups. They are stored here, so that they survive the
// loss of a coordinator. Below CoordinatorLevel only the coordinator's broker knows the
// members and the generation of a consumer group.

// MaxOffsetMetadata is the most metadata of a committed offset, in UTF-16 units (in Kafka
// offset.metadata.max.bytes, which limits String.length).
const MaxOffsetMetadata = 4096

// MaxGroupID is the longest name of a consumer group, in bytes: the limit of Kafka's
// strings.
const MaxGroupID = 1<<15 - 1

// CommittedOffset is a consumer group's committed offset of one partition.
type CommittedOffset struct {
	Offset   int64
	Metadata string
	CommitMs int64 // the replicated clock at the commit
	ExpireMs int64 // when the client asked it to expire; 0: with the consumer group

	LeaderEpoch LeaderEpoch
}

// CommitOffsets holds the commits that a coordinator proposes together, in the order in
// which it accepted them.
type CommitOffsets struct {
	Commits []OffsetCommit
}

// OffsetCommit is one client's request.
type OffsetCommit struct {
	Group          string
	Slot           int   // the group's coordinator slot
	Epoch          int64 // of the slot, when the coordinator's broker accepted the commit; from CoordinatorLevel on, Raft's term
	ProposalNumber int64 // orders a coordinator's proposals; it never decreases
	Member         bool  // from a member, not from a tool or a consumer without a group
	RetentionMs    int64 // as the client asked; negative: the default
	Offsets        []OffsetToCommit
}

// OffsetToCommit is one partition's part of a commit.
type OffsetToCommit struct {
	TP          partlog.TP
	Offset      int64
	Metadata    string
	LeaderEpoch LeaderEpoch
}

// DeleteGroup deletes the offsets of a consumer group without members.
type DeleteGroup struct {
	Group          []byte `json:"group"`
	Slot           int    `json:"slot"`
	Epoch          int64  `json:"epoch"`
	ProposalNumber int64  `json:"turn"`
}

// DeleteOffsets deletes offsets of some of a consumer group's partitions.
type DeleteOffsets struct {
	Group          []byte       `json:"group"`
	Slot           int          `json:"slot"`
	Epoch          int64        `json:"epoch"`
	ProposalNumber int64        `json:"turn"`
	Partitions     []partlog.TP `json:"partitions"`
	// Before keeps offsets that were committed at or after this time of the replicated
	// clock. 0 deletes all. Only from CoordinatorLevel on.
	Before int64 `json:"before,omitempty"`
}

// TouchGroups records that consumer groups have members. Their offsets do not expire.
type TouchGroups struct {
	Groups [][]byte `json:"groups"`
}

// ExpireOffsets deletes offsets older than RetentionMs on the replicated clock, if their group has been empty for as long. A
// group still counts as non-empty for QuietMs after it last had members.
type ExpireOffsets struct {
	RetentionMs int64 `json:"retention_ms"`
	QuietMs     int64 `json:"quiet_ms,omitempty"`
}

// commitOffsets stores the offsets of all commits, in order. The result has a code for each
// partition, or no codes if all are 0.
func (s *State) commitOffsets(env Env, a *CommitOffsets) Result {
	var codes []int16
	good := true
	for i := range a.Commits {
		commit := &a.Commits[i]
		code := int16(0)
		switch {
		case len(commit.Group) > MaxGroupID:
			code = kerr.InvalidGroupID.Code
		case !env.IsCoordinator(commit.Slot, commit.Epoch, commit.ProposalNumber):
			code = kerr.NotCoordinator.Code
		case s.Shared(commit.Group) != nil:
			code = kerr.GroupIDNotFound.Code
		}
		for j := range commit.Offsets {
			one := code
			if one == 0 {
				one = s.commitOffset(env, commit, &commit.Offsets[j])
			}
			codes = append(codes, one)
			good = good && one == 0
		}
		if g := s.Groups[commit.Group]; code == 0 && g != nil && commit.Member {
			g.LastMemberMs = env.ClockMs
		}
	}
	if good {
		return Result{}
	}
	return Result{Codes: codes}
}

func (s *State) commitOffset(env Env, commit *OffsetCommit, o *OffsetToCommit) int16 {
	if code := env.checkOffset(o); code != 0 {
		return code
	}
	committed := CommittedOffset{Offset: o.Offset, Metadata: o.Metadata, CommitMs: env.ClockMs, LeaderEpoch: env.keptEpoch(o.LeaderEpoch)}
	if commit.RetentionMs >= 0 {
		committed.ExpireMs = env.ClockMs + min(commit.RetentionMs, maxRetentionMs)
	}
	s.storeOffset(commit.Group, o.TP, committed)
	s.dropStaged(commit.Group, o.TP)
	return 0
}

// AdoptOffset stores an offset that a consumer group had committed at a broker. It skips offsets that
// no consumer group could commit.
func (s *State) AdoptOffset(env Env, group string, o OffsetToCommit) {
	if len(group) > MaxGroupID || o.Offset < 0 || s.Shared(group) != nil {
		return
	}
	if metadataTooLarge(o.Metadata) {
		o.Metadata = ""
	}
	s.commitOffset(env, &OffsetCommit{Group: group, RetentionMs: -1}, &o)
}

// checkOffset returns why an offset cannot be committed, 0 if it can.
func (env Env) checkOffset(o *OffsetToCommit) int16 {
	switch {
	case !env.HasPartition(o.TP):
		return kerr.UnknownTopicOrPartition.Code
	case metadataTooLarge(o.Metadata):
		return kerr.OffsetMetadataTooLarge.Code
	}
	return 0
}

func metadataTooLarge(s string) bool {
	if len(s) <= MaxOffsetMetadata {
		return false
	}
	units := 0
	for _, r := range s { // each byte that is not UTF-8 counts as one
		units += utf16.RuneLen(r)
	}
	return units > MaxOffsetMetadata
}

// maxRetentionMs is a thousand years. It keeps sums with the clock from overflowing.
const maxRetentionMs = 1000 * 365 * 24 * 3600 * 1000

func (s *State) deleteGroup(env Env, a *DeleteGroup) Result {
	switch {
	case !env.IsCoordinator(a.Slot, a.Epoch, a.ProposalNumber):
		return rejected(kerr.NotCoordinator.Code, "another node coordinates the consumer group")
	case !s.Has(string(a.Group)):
		return rejected(kerr.GroupIDNotFound.Code, "no such consumer group")
	}
	if s.Groups[string(a.Group)] != nil {
		s.drop(env, string(a.Group))
	}
	s.dropStagedOfGroup(string(a.Group))
	return Result{}
}

func (s *State) deleteOffsets(env Env, a *DeleteOffsets) Result {
	if !env.IsCoordinator(a.Slot, a.Epoch, a.ProposalNumber) {
		return rejected(kerr.NotCoordinator.Code, "another node coordinates the consumer group")
	}
	if !s.Has(string(a.Group)) || s.Shared(string(a.Group)) != nil {
		return rejected(kerr.GroupIDNotFound.Code, "no such consumer group")
	}
	if a.Before == 0 { // expiry keeps offsets that are pending in a transaction
		for _, tp := range a.Partitions {
			s.dropStaged(string(a.Group), tp)
		}
	}
	g := s.Groups[string(a.Group)]
	if g == nil {
		return Result{}
	}
	for _, tp := range a.Partitions {
		if o, has := g.Offsets[tp]; has && (a.Before == 0 || o.CommitMs < a.Before) {
			s.deleteOffset(env, string(a.Group), tp)
		}
	}
	s.dropIfEmpty(env, string(a.Group))
	return Result{}
}

func (s *State) dropIfEmpty(env Env, group string) {
	if g := s.Groups[group]; len(g.Offsets) == 0 && !g.HasMembers() && g.Shared == nil {
		s.drop(env, group)
	}
}

// expireOffsets deletes expired offsets as Kafka does
// (OffsetMetadataManager.cleanupExpiredOffsets). An offset expires some time after its
// commit, but only if its consumer group has had no members for as long. If the client
// asked for an expiry time, the offset expires then, unless the consumer group has members.
func (s *State) expireOffsets(env Env, a *ExpireOffsets) Result {
	if a.RetentionMs < 0 || a.QuietMs < 0 {
		return rejected(kerr.InvalidRequest.Code, "a retention is not negative")
	}
	s.expireDeletions(env)
	for name, g := range s.Groups {
		if g.HasMembers() || g.LastMemberMs != 0 && env.ClockMs-g.LastMemberMs < a.QuietMs {
			continue
		}
		s.deleteOffsetsIf(env, name, func(_ partlog.TP, o CommittedOffset) bool {
			if o.ExpireMs != 0 {
				return env.ClockMs >= o.ExpireMs
			}
			return env.ClockMs-max(o.CommitMs, g.LastMemberMs) >= a.RetentionMs
		})
		s.dropIfEmpty(env, name)
	}
	return Result{}
}

// DeleteTopic deletes all committed and staged offsets of a topic with that many partitions.
func (s *State) DeleteTopic(env Env, topic uint64, partitions int) {
	s.dropStagedOfTopic(topic)
	for _, name := range s.GroupsOfTopic(topic) {
		for _, tp := range s.Groups[name].offsetsIn(topic, partitions) {
			s.deleteOffset(env, name, tp)
		}
	}
	// This also drops empty groups that never had the topic. Stored logs must replay with the same result.
	for name, g := range s.index.withoutOffsets {
		delete(g.Shared, topic)
		s.dropIfEmpty(env, name)
	}
	s.endDeletions(env)
}

// offsetsIn returns the partitions of a topic in which the group has an offset. It searches the smaller of the two, because one Raft
// entry may delete hundreds of topics. An offset exists only in a partition that the catalog has.
func (g *Group) offsetsIn(topic uint64, partitions int) (found []partlog.TP) {
	if len(g.Offsets) < partitions {
		return partitionsOf(g.Offsets, topic)
	}
	for n := range int32(partitions) {
		tp := partlog.TP{Topic: topic, Partition: n}
		if _, has := g.Offsets[tp]; has {
			found = append(found, tp)
		}
	}
	return found
}
