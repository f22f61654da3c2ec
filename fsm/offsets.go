package fsm

import (
	"maps"
	"slices"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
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

// ConsumerGroup is a consumer group that has committed offsets or had members. It is
// modified in place: readers copy what they need.
type ConsumerGroup struct {
	LastMemberMs int64 // the replicated clock when the consumer group last had members; 0: never
	Offsets      map[TP]CommittedOffset

	Generation *Generation   // of the classic protocol; nil if there was none since CoordinatorLevel
	Members    *EpochMembers // of the consumer protocol; nil if the last members used the classic one
}

// CommitOffsets holds the commits that a coordinator proposes together, in the order in
// which it accepted them.
type CommitOffsets struct {
	Commits []OffsetCommit
}

// OffsetCommit is one client's request.
type OffsetCommit struct {
	Group          string
	Slot           int   // of the consumer group
	Epoch          int64 // of the slot, when the coordinator's broker accepted the commit; from CoordinatorLevel on, Raft's term
	ProposalNumber int64 // of the proposal; it never decreases
	Member         bool  // from a member, not from a tool or a consumer without a group
	RetentionMs    int64 // as the client asked; negative: the default
	Offsets        []OffsetToCommit
}

// OffsetToCommit is one partition's part of a commit.
type OffsetToCommit struct {
	TP          TP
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
	Group          []byte `json:"group"`
	Slot           int    `json:"slot"`
	Epoch          int64  `json:"epoch"`
	ProposalNumber int64  `json:"turn"`
	Partitions     []TP   `json:"partitions"`
	// Before keeps offsets that were committed at or after this time of the replicated
	// clock. 0 deletes all. Only from CoordinatorLevel on.
	Before int64 `json:"before,omitempty"`
}

// TouchGroups records that consumer groups have members. Their offsets do not expire.
type TouchGroups struct {
	Groups [][]byte `json:"groups"`
}

// ExpireOffsets deletes offsets older than RetentionMs of the replicated clock, if their
// consumer group has had no members for as long. A consumer group counts as one with
// members until QuietMs after it last had any.
type ExpireOffsets struct {
	RetentionMs int64 `json:"retention_ms"`
	QuietMs     int64 `json:"quiet_ms,omitempty"`
}

// applyOffsets applies the commands of this file, and returns false for any other command.
// They do not change the catalog's version, because no cached view shows offsets.
func (c *Catalog) applyOffsets(args any, clockMs int64) (Result, bool) {
	switch a := args.(type) {
	case *CommitOffsets:
		return c.commitOffsets(a, clockMs), true
	case *DeleteGroup:
		return c.deleteGroup(a), true
	case *DeleteOffsets:
		return c.deleteOffsets(a), true
	case *TouchGroups:
		for _, name := range a.Groups {
			if g := c.ConsumerGroups[string(name)]; g != nil {
				g.LastMemberMs = clockMs
			}
		}
		return Result{}, true
	case *ExpireOffsets:
		return c.expireOffsets(a, clockMs), true
	}
	return Result{}, false
}

// isCoordinator says whether the proposer still coordinates the slot, and whether the
// proposal is no older than the last one. A replaced coordinator must change nothing. Nor
// may a proposal that the network delayed: the client may have got the answer to a later
// one.
func (c *Catalog) isCoordinator(slot int, epoch, proposalNumber int64) bool {
	if c.FeatureLevel >= CoordinatorLevel {
		return c.isCurrentTerm(uint64(epoch))
	}
	if slot < 0 || slot >= len(c.Coordinators) || epoch == 0 || c.Coordinators[slot].Epoch != epoch || proposalNumber < c.proposalNumbers[slot] {
		return false
	}
	c.proposalNumbers[slot] = proposalNumber
	return true
}

// LastProposalNumber returns the highest proposal number of all coordinators.
func (c *Catalog) LastProposalNumber() int64 { return slices.Max(c.proposalNumbers[:]) }

// commitOffsets stores the offsets of all commits, in order. The result has a code for each
// partition, or no codes if all are 0.
func (c *Catalog) commitOffsets(a *CommitOffsets, clockMs int64) Result {
	var codes []int16
	good := true
	for i := range a.Commits {
		commit := &a.Commits[i]
		code := int16(0)
		switch {
		case len(commit.Group) > MaxGroupID:
			code = kerr.InvalidGroupID.Code
		case !c.isCoordinator(commit.Slot, commit.Epoch, commit.ProposalNumber):
			code = kerr.NotCoordinator.Code
		}
		for j := range commit.Offsets {
			one := code
			if one == 0 {
				one = c.commitOffset(commit, &commit.Offsets[j], clockMs)
			}
			codes = append(codes, one)
			good = good && one == 0
		}
		if g := c.ConsumerGroups[commit.Group]; code == 0 && g != nil && commit.Member {
			g.LastMemberMs = clockMs
		}
	}
	if good {
		return Result{}
	}
	return Result{Codes: codes}
}

func (c *Catalog) commitOffset(commit *OffsetCommit, o *OffsetToCommit, clockMs int64) int16 {
	if code := c.checkOffset(o); code != 0 {
		return code
	}
	committed := CommittedOffset{Offset: o.Offset, Metadata: o.Metadata, CommitMs: clockMs, LeaderEpoch: c.keptEpoch(o.LeaderEpoch)}
	if commit.RetentionMs >= 0 {
		committed.ExpireMs = clockMs + min(commit.RetentionMs, maxRetentionMs)
	}
	c.storeOffset(commit.Group, o.TP, committed)
	c.Transactions.dropStaged(commit.Group, o.TP)
	return 0
}

// checkOffset returns why an offset cannot be committed, 0 if it can.
func (c *Catalog) checkOffset(o *OffsetToCommit) int16 {
	switch {
	case !c.hasPartition(o.TP):
		return kerr.UnknownTopicOrPartition.Code
	case metadataTooLarge(o.Metadata):
		return kerr.OffsetMetadataTooLarge.Code
	}
	return 0
}

func (c *Catalog) storeOffset(group string, tp TP, o CommittedOffset) {
	g := c.ConsumerGroups[group]
	if g == nil {
		g = &ConsumerGroup{Offsets: make(map[TP]CommittedOffset)}
		c.ConsumerGroups[group] = g
	}
	g.Offsets[tp] = o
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

// hasPartition says whether offsets of a partition may be committed.
func (c *Catalog) hasPartition(tp TP) bool {
	t := c.Topics[tp.Topic]
	return t != nil && t.State != TopicDeleting && tp.Partition >= 0 && int(tp.Partition) < len(t.Groups)
}

func (c *Catalog) deleteGroup(a *DeleteGroup) Result {
	switch {
	case !c.isCoordinator(a.Slot, a.Epoch, a.ProposalNumber):
		return rejected(kerr.NotCoordinator.Code, "another node coordinates the consumer group")
	case !c.HasConsumerGroup(string(a.Group)):
		return rejected(kerr.GroupIDNotFound.Code, "no such consumer group")
	}
	delete(c.ConsumerGroups, string(a.Group))
	c.Transactions.dropStagedOfGroup(string(a.Group))
	return Result{}
}

func (c *Catalog) deleteOffsets(a *DeleteOffsets) Result {
	if !c.isCoordinator(a.Slot, a.Epoch, a.ProposalNumber) {
		return rejected(kerr.NotCoordinator.Code, "another node coordinates the consumer group")
	}
	if !c.HasConsumerGroup(string(a.Group)) {
		return rejected(kerr.GroupIDNotFound.Code, "no such consumer group")
	}
	if a.Before == 0 { // expiry spares what is staged
		for _, tp := range a.Partitions {
			c.Transactions.dropStaged(string(a.Group), tp)
		}
	}
	g := c.ConsumerGroups[string(a.Group)]
	if g == nil {
		return Result{}
	}
	for _, tp := range a.Partitions {
		if a.Before == 0 || g.Offsets[tp].CommitMs < a.Before {
			delete(g.Offsets, tp)
		}
	}
	c.dropIfEmpty(string(a.Group))
	return Result{}
}

func (c *Catalog) dropIfEmpty(group string) {
	if g := c.ConsumerGroups[group]; len(g.Offsets) == 0 && !g.HasMembers() {
		delete(c.ConsumerGroups, group)
	}
}

// expireOffsets deletes expired offsets as Kafka does
// (OffsetMetadataManager.cleanupExpiredOffsets). An offset expires some time after its
// commit, but only if its consumer group has had no members for as long. If the client
// asked for an expiry time, the offset expires then, unless the consumer group has members.
func (c *Catalog) expireOffsets(a *ExpireOffsets, clockMs int64) Result {
	if a.RetentionMs < 0 || a.QuietMs < 0 {
		return rejected(kerr.InvalidRequest.Code, "a retention is not negative")
	}
	for name, g := range c.ConsumerGroups {
		if g.HasMembers() || g.LastMemberMs != 0 && clockMs-g.LastMemberMs < a.QuietMs {
			continue
		}
		maps.DeleteFunc(g.Offsets, func(_ TP, o CommittedOffset) bool {
			if o.ExpireMs != 0 {
				return clockMs >= o.ExpireMs
			}
			return clockMs-max(o.CommitMs, g.LastMemberMs) >= a.RetentionMs
		})
		c.dropIfEmpty(name)
	}
	return Result{}
}

// deleteTopicOffsets deletes all committed and staged offsets of a topic.
func (c *Catalog) deleteTopicOffsets(topic uint64) {
	c.Transactions.dropStagedOfTopic(topic)
	for name, g := range c.ConsumerGroups {
		maps.DeleteFunc(g.Offsets, func(tp TP, _ CommittedOffset) bool { return tp.Topic == topic })
		c.dropIfEmpty(name)
	}
}
