package coordinator

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/txnids"
)

// Committer is a client that commits offsets.
type Committer struct {
	MemberID   string // "" for admin tools, and for consumers that assign their partitions manually
	Instance   *string
	Generation int32 // the generation or member epoch; negative if MemberID is ""
	Version    int16 // the version of the OffsetCommit request
}

// Commit validates the committer and commits its offsets. done gets one error code for all partitions, or one for each.
func (c *Coordinator) Commit(sender Committer, commit consumers.OffsetCommit, done func(code int16, codes []int16)) {
	commit.Epoch = int64(c.term)
	commit.Member = sender.Generation >= 0
	cmd := fsm.CommitCommand([]consumers.OffsetCommit{commit})
	if !c.fitsInEntry(cmd) {
		done(kerr.InvalidCommitOffsetSize.Code, nil)
		return
	}
	c.withGroup(commit.Group, func(g *group) {
		if c.exceedsGroupLimit(g, commit.Group) || c.growsFullCatalog(commit.Group, commit.Offsets) {
			done(kerr.InvalidCommitOffsetSize.Code, nil)
			return
		}
		if m := g.memberWithOlderEpoch(sender); m != nil {
			c.commitOwned(g, m, sender.Generation, commit, done)
			return
		}
		if code := g.validateCommit(sender); code != codeNone {
			done(code, nil)
			return
		}
		if !commit.Member {
			c.nonMemberCommits.Add(1)
		}
		c.log.Propose(cmd, func(r fsm.Result, err error) {
			if !commit.Member {
				c.nonMemberCommits.Add(-1)
			}
			if err != nil {
				done(kerr.NotCoordinator.Code, nil)
				return
			}
			done(r.Code, r.Codes)
		})
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

// validateCommit returns the error code if the client may not commit offsets. g may be nil.
func (g *group) validateCommit(sender Committer) int16 {
	nonMember := sender.Generation < 0 && sender.MemberID == "" && sender.Instance == nil
	switch {
	case g.isShare():
		return kerr.GroupIDNotFound.Code
	case g != nil && g.modern.size() > 0:
		return g.modern.validateCommit(sender)
	case sender.Generation < 0 && (g == nil || g.state == empty):
		return codeNone
	case g == nil && sender.Version >= 9:
		return kerr.GroupIDNotFound.Code
	case g == nil:
		return kerr.IllegalGeneration.Code
	case nonMember:
		return kerr.UnknownMemberID.Code
	}
	m, code := g.validateMember(sender.MemberID, sender.Instance, sender.Generation)
	switch {
	case code != codeNone:
		return code
	case g.state == completingRebalance:
		return kerr.RebalanceInProgress.Code
	}
	m.sessionTimer.set(ms(m.SessionMs))
	return codeNone
}

// commitOwned commits the offsets of the partitions that m has owned since the given epoch. The others get STALE_MEMBER_EPOCH.
func (c *Coordinator) commitOwned(g *group, m *modernMember, epoch int32, commit consumers.OffsetCommit,
	done func(code int16, codes []int16)) {
	topics := c.latestTopics()
	codes := make([]int16, len(commit.Offsets))
	var offsets []consumers.OffsetToCommit
	var indexes []int // the index in commit.Offsets of each accepted offset
	for i, o := range commit.Offsets {
		if g.modern.hasOwnedSince(m, topics, o.TP, epoch) {
			offsets = append(offsets, o)
			indexes = append(indexes, i)
		} else {
			codes[i] = kerr.StaleMemberEpoch.Code
		}
	}
	if len(offsets) == 0 {
		done(codeNone, codes)
		return
	}
	commit.Offsets = offsets
	c.proposeWithResult(g, fsm.CommitCommand([]consumers.OffsetCommit{commit}), func(r fsm.Result) {
		for i, code := range r.Codes {
			codes[indexes[i]] = code
		}
		done(codeNone, codes)
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

// StageTxnOffsets handles TxnOffsetCommit: it validates the member, and stores the offsets as pending in the transaction. The state
// machine validates the producer. done gets one error code for all partitions, or one for each.
func (c *Coordinator) StageTxnOffsets(sender Committer, stage txnids.StageOffsets, done func(code int16, codes []int16)) {
	stage.Term = c.term
	cmd := fsm.Binary(&stage)
	if !c.fitsInEntry(cmd) {
		done(kerr.InvalidCommitOffsetSize.Code, nil)
		return
	}
	c.withGroup(stage.Group, func(g *group) {
		if c.CatalogFull() { // the error is retriable, because completing transactions free space
			done(kerr.CoordinatorLoadInProgress.Code, nil)
			return
		}
		if c.exceedsGroupLimit(g, stage.Group) {
			done(kerr.InvalidCommitOffsetSize.Code, nil)
			return
		}
		if code := c.validateTxnCommit(g, sender, stage.Offsets); code != codeNone {
			done(code, nil)
			return
		}
		nonMember := int64(0)
		if sender.Generation < 0 {
			nonMember = 1
		}
		c.nonMemberCommits.Add(nonMember)
		c.log.Propose(cmd, func(r fsm.Result, err error) {
			c.nonMemberCommits.Add(-nonMember)
			if err != nil || r.Transaction == nil {
				done(kerr.NotCoordinator.Code, nil)
				return
			}
			done(r.Transaction.Code, r.Transaction.Codes)
		})
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

// validateTxnCommit is like validateCommit for TxnOffsetCommit. Older producers send no member id, and are accepted even if the group
// has members. A rebalance does not block the commit. g may be nil.
func (c *Coordinator) validateTxnCommit(g *group, sender Committer, offsets []consumers.OffsetToCommit) int16 {
	switch {
	case g.isShare():
		return kerr.GroupIDNotFound.Code
	case sender.Generation < 0 && (g == nil || !g.hasMembers() || sender.MemberID == "" && sender.Instance == nil):
		return codeNone
	case g == nil:
		return kerr.IllegalGeneration.Code
	case g.modern.size() > 0:
		return g.modern.validateTxnCommit(c.latestTopics(), sender, offsets)
	}
	_, code := g.validateMember(sender.MemberID, sender.Instance, sender.Generation)
	return code
}

// validateTxnCommit accepts an older member epoch if the member has owned all the partitions since that epoch. Otherwise it returns
// ILLEGAL_GENERATION, because producers do not know STALE_MEMBER_EPOCH.
func (g *modernGroup) validateTxnCommit(t *Topics, sender Committer, offsets []consumers.OffsetToCommit) int16 {
	m := g.members[sender.MemberID]
	switch {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case sender.Generation == m.Epoch:
		return codeNone
	case sender.Generation > m.Epoch || sender.Generation < 0:
		return kerr.IllegalGeneration.Code
	}
	for i := range offsets {
		if !g.hasOwnedSince(m, t, offsets[i].TP, sender.Generation) {
			return kerr.IllegalGeneration.Code
		}
	}
	return codeNone
}
